//! Tests outside the checkout that each package and each container image serves a client.

mod securing;

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use serde_json::Value;
use tests::process::{free_port, root, runtimes, weir_binary};
use tests::wait::WAIT;

use crate::release::tutorial::page;
use crate::release::tutorial::shell::Shell;

const IMAGE_BYTES_MAX: u64 = 40_000_000;

fn run(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// The files that the script has made, by a part of their names.
struct Packages {
    dir: tempfile::TempDir,
}

impl Packages {
    fn make() -> Packages {
        let dir = tempfile::tempdir().unwrap();
        let script = root().join("tools/package/package.sh");
        run(Command::new(script).arg(dir.path()).env("WEIR_BINARY", weir_binary()));
        Packages { dir }
    }

    fn file(&self, part: &str) -> PathBuf {
        let all = std::fs::read_dir(self.dir.path()).unwrap().map(|entry| entry.unwrap().path());
        let mut found =
            all.filter(|path| path.is_file() && path.file_name().unwrap().to_string_lossy().contains(part));
        found.next().unwrap_or_else(|| panic!("no {part} was made"))
    }

    fn empty_dir(&self, name: &str) -> PathBuf {
        let dir = self.dir.path().join(name);
        std::fs::create_dir(&dir).unwrap();
        dir
    }
}

/// A node that ends with the test.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts what was installed, writes and reads a record with it, and stops it.
fn serves(name: &str, installed: impl Fn() -> Command, data: &Path) {
    let (clients, controllers) = (free_port(), free_port());
    let settings = [
        "node.id=1".to_owned(),
        "process.roles=broker,controller".to_owned(),
        "controller.listener.names=CONTROLLER".to_owned(),
        format!("listeners=PLAINTEXT://127.0.0.1:{clients},CONTROLLER://127.0.0.1:{controllers}"),
        format!("controller.quorum.voters=1@127.0.0.1:{controllers}"),
        format!("log.dirs={}", data.display()),
        "weir.http.address=".to_owned(),
    ];
    let mut command = installed();
    command.arg("server").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.args(settings.iter().flat_map(|setting| ["--set", setting]));
    let mut server = Server(command.spawn().unwrap());
    let client = || {
        let mut command = installed();
        command.env("WEIR_BOOTSTRAP", format!("127.0.0.1:{clients}"));
        command
    };
    let weir = |args: &[&str]| -> Output { client().args(args).output().unwrap() };
    WAIT.until(&format!("{name} serves"), || {
        assert_eq!(server.0.try_wait().unwrap(), None, "{name} ended");
        weir(&["topic", "create", "t"]).status.success()
    });
    let mut produce = client();
    produce.args(["produce", "t"]);
    let output = runtimes::run(produce, b"hello\n");
    let read = weir(&["consume", "t", "--from", "earliest", "-e"]);
    assert_eq!(String::from_utf8_lossy(&read.stdout), "hello\n", "{name}: {output}");
    if runtimes::have("kcat") {
        let arguments = ["-b", &format!("127.0.0.1:{clients}"), "-C", "-t", "t", "-e"];
        assert_eq!(runtimes::kcat(&arguments, b""), "hello\n", "{name}");
    }
}

#[test]
fn each_package_serves_a_client_away_from_the_checkout() {
    let packages = Packages::make();
    let dir = packages.empty_dir("tarball");
    run(Command::new("tar").arg("-xzf").arg(packages.file(".tar.gz")).arg("-C").arg(&dir));
    // An entry "./" would change the owner and the mode of the current directory.
    let entries = run(Command::new("tar").arg("-tzf").arg(packages.file(".tar.gz")));
    assert!(entries.lines().all(|name| name.starts_with("weir-")), "{entries}");
    let top = std::fs::read_dir(&dir).unwrap().next().unwrap().unwrap().path();
    serves("the tarball", || Command::new(top.join("bin/weir")), &packages.empty_dir("tarball-data"));

    let dir = packages.empty_dir("debian");
    run(Command::new("dpkg-deb").arg("-x").arg(packages.file(".deb")).arg(&dir));
    let example = std::fs::read_to_string(dir.join("etc/weir/server.properties")).unwrap();
    assert!(example.contains("log.dirs=/var/lib/weir"), "{example}");
    let unit = std::fs::read_to_string(dir.join("usr/lib/systemd/system/weir.service")).unwrap();
    assert!(unit.contains("ExecStart=/usr/bin/weir server --config /etc/weir/server.properties"), "{unit}");
    for completion in [
        "bash-completion/completions/weir",
        "zsh/vendor-completions/_weir",
        "fish/vendor_completions.d/weir.fish",
    ] {
        assert!(dir.join("usr/share").join(completion).is_file(), "{completion}");
    }
    serves(
        "the Debian package",
        || Command::new(dir.join("usr/bin/weir")),
        &packages.empty_dir("debian-data"),
    );
    packages_require_the_cpp_library(&packages);
    wheel_runs_tests(&packages);
    image_serves_testcontainers(&packages);
    image_serves(&packages);
    let chart = run(Command::new("tar").arg("-tzf").arg(packages.file("-chart.tgz")));
    // Helm looks for it by this name.
    assert!(chart.lines().any(|name| name == "weir/Chart.yaml"), "{chart}");
    assert!(std::fs::metadata(packages.file(".oci.tar")).unwrap().len() < IMAGE_BYTES_MAX);
}

#[test]
fn three_nodes_of_the_debian_package_are_secured_while_they_run() {
    if can_run_images() && runtimes::have("kcat") {
        securing::secure_running_nodes(&Packages::make().file(".deb"));
    }
}

fn packages_require_the_cpp_library(packages: &Packages) {
    let number_after = |text: &str, prefix: &str| -> u32 {
        let digits =
            text.split(prefix).skip(1).filter_map(|it| it.split(|c: char| !c.is_ascii_digit()).next());
        digits.filter_map(|it| it.parse().ok()).max().unwrap_or_else(|| panic!("no {prefix} in {text}"))
    };
    let needed = number_after(&run(Command::new("objdump").arg("-p").arg(weir_binary())), "GLIBCXX_3.4.");
    let depends = run(Command::new("dpkg-deb").arg("-f").arg(packages.file(".deb")).arg("Depends"));
    let gcc = number_after(&depends, "libstdc++6 (>= ");
    let policy = number_after(&packages.file(".whl").to_string_lossy(), "manylinux_2_");
    for (symbols, gcc_min, policy_min) in [(29, 11, 34), (30, 12, 35), (31, 13, 39), (33, 14, 39)] {
        assert!(needed < symbols || (gcc >= gcc_min && policy >= policy_min), "{needed}: {gcc}, {policy}");
    }
}

/// Installs the wheel into a new environment, which takes the other packages from that of the manual.
fn wheel_runs_tests(packages: &Packages) {
    let Some(mut shell) = Shell::with_python() else { return };
    let example = page::blocks("testing.md").into_iter().find(|block| block.language == "python").unwrap();
    std::fs::write(shell.dir().join("test_example.py"), example.text).unwrap();
    let output = shell.run(&format!(
        r#"python -m venv --without-pip venv
        export PYTHONPATH=$(python -c 'import site; print(site.getsitepackages()[0])')
        venv/bin/python -m pip install --quiet --no-index '{}'
        cp "$REPOSITORY/tests/tests/release/package/test_fixture.py" .
        PATH=/missing venv/bin/python -m pytest --quiet test_*.py"#,
        packages.file(".whl").display()
    ));
    assert!(output.contains("10 passed"), "{output}");
}

fn image_serves_testcontainers(packages: &Packages) {
    let (config, files) = unpack_image(packages, "testcontainers-weir-");
    let config = &config["config"];
    assert!(config["Entrypoint"].is_null(), "{config}");
    if !can_run_images() || !runtimes::have("kcat") || Shell::start().is_none() {
        return;
    }
    let start = |module: &str| {
        let mut command = Command::new(root().join("tests/tests/release/package/testcontainers.sh"));
        let values =
            [&config["User"], &config["WorkingDir"]].into_iter().chain(config["Env"].as_array().unwrap());
        command.arg(module).arg(&files).args(values.map(|value| value.as_str().unwrap()));
        runtimes::output(command, b"")
    };
    let modules =
        "java-apache java-confluent java-zookeeper python python-kraft go node node-sasl own-settings";
    for module in modules.split(' ') {
        let output = start(module);
        assert!(output.code == 0 && output.out == "hello\n", "{module}: {output:?}");
    }
    let failure = start("wrong-setting").err;
    assert!(failure.contains("KAFKA_NUM_PARTITIONS") && !failure.contains("Weir is ready"), "{failure}");
}

fn can_run_images() -> bool {
    let is_root = run(Command::new("id").arg("-u")).trim() == "0";
    if !is_root {
        println!("SKIPPED: the image is not run: only root changes the root directory");
    }
    is_root
}

/// Returns the configuration and the root directory of an image.
fn unpack_image(packages: &Packages, name: &str) -> (Value, PathBuf) {
    let (dir, files) =
        (packages.empty_dir(&format!("{name}blobs")), packages.empty_dir(&format!("{name}root")));
    run(Command::new("tar").arg("-xf").arg(packages.file(name)).arg("-C").arg(&dir));
    let json = |path: &Path| -> Value { serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap() };
    // Whatever is named is there under its own hash.
    let blob = |named: &Value| -> PathBuf {
        let hash = named["digest"].as_str().unwrap().strip_prefix("sha256:").unwrap().to_owned();
        let path = dir.join("blobs/sha256").join(&hash);
        assert!(run(Command::new("sha256sum").arg(&path)).starts_with(&hash));
        assert_eq!(std::fs::metadata(&path).unwrap().len(), named["size"].as_u64().unwrap());
        path
    };
    let manifest = json(&blob(&json(&dir.join("index.json"))["manifests"][0]));
    let config = json(&blob(&manifest["config"]));
    for (at, layer) in manifest["layers"].as_array().unwrap().iter().map(blob).enumerate() {
        let hash = run(Command::new("sh").args(["-c", r#"gunzip < "$0" | sha256sum"#]).arg(&layer));
        assert_eq!(config["rootfs"]["diff_ids"][at], format!("sha256:{}", &hash[..64]));
        run(Command::new("tar").arg("-xzpf").arg(&layer).arg("-C").arg(&files));
    }
    (config, files)
}

/// As a container has it: another root, a user who may write to the volume alone.
fn image_serves(packages: &Packages) {
    let (config, files) = unpack_image(packages, ".oci.tar");
    assert_eq!(
        (&config["config"]["User"], &config["config"]["Entrypoint"][0]),
        (&"65532:65532".into(), &"/usr/bin/weir".into())
    );
    // Published ports reach it: node/src/settings/container.rs.
    let variables = config["config"]["Env"].as_array().unwrap();
    assert!(variables.contains(&"WEIR_CONTAINER=true".into()), "{variables:?}");
    if !can_run_images() {
        return;
    }
    assert!(
        std::fs::read_to_string(files.join("etc/ssl/certs/ca-certificates.crt")).unwrap().len() > 100_000
    );
    let inside = || {
        let mut command = Command::new("chroot");
        command.args(["--userspec=65532:65532"]).arg(&files).arg("/usr/bin/weir");
        command
    };
    serves("the image", inside, Path::new("/var/lib/weir"));
}
