//! Reads what processes have used so far, and reduces the noise in it.

/// The CPU time of all threads of the processes, in microseconds.
#[allow(unsafe_code)]
pub fn cpu_us(pids: &[u32]) -> f64 {
    let of_process = |pid: &u32| {
        let mut clock = 0;
        // SAFETY: the function writes one clock id.
        assert_eq!(unsafe { libc::clock_getcpuclockid(pid.cast_signed(), &raw mut clock) }, 0);
        read_us(clock)
    };
    pids.iter().map(of_process).sum()
}

pub fn cpu_us_of_this_thread() -> f64 {
    read_us(libc::CLOCK_THREAD_CPUTIME_ID)
}

#[allow(unsafe_code)]
fn read_us(clock: libc::clockid_t) -> f64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the function writes one `timespec`.
    assert_eq!(unsafe { libc::clock_gettime(clock, &raw mut time) }, 0);
    time.tv_sec as f64 * 1e6 + time.tv_nsec as f64 / 1e3
}

/// How often the live threads of the processes have gone to sleep.
pub fn sleeps(pids: &[u32]) -> f64 {
    let threads = pids.iter().flat_map(|pid| std::fs::read_dir(format!("/proc/{pid}/task")).unwrap());
    let of_thread = |thread: std::io::Result<std::fs::DirEntry>| {
        let status = std::fs::read_to_string(thread.ok()?.path().join("status")).ok()?;
        status
            .lines()
            .find_map(|line| line.strip_prefix("voluntary_ctxt_switches:")?.trim().parse::<f64>().ok())
    };
    threads.filter_map(of_thread).sum()
}

/// Writes and deletes a file, so that the page cache grows into pages that are backed. A virtual machine otherwise pays
/// several times the cost of a write for the first use of each page, in some rounds and not in others.
pub fn warm_pages(bytes: usize) {
    let (mut file, block) = (tempfile::tempfile().unwrap(), vec![1; 130_000]);
    (0..bytes.div_ceil(block.len())).for_each(|_| std::io::Write::write_all(&mut file, &block).unwrap());
}

/// Binds this thread to one core and the processes to another. A request costs half as much whenever the scheduler
/// happens to put client and node on the same core.
pub fn separate_cores(pids: impl Iterator<Item = u32>) {
    let status = std::fs::read_to_string("/proc/thread-self/status").unwrap();
    let field = |name| status.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim();
    let cores: Vec<&str> = field("Cpus_allowed_list:").split([',', '-']).collect();
    let taskset = |arguments: [&str; 3]| {
        let mut command = std::process::Command::new("taskset");
        command.args(arguments);
        tests::process::runtimes::run(command, b"");
    };
    pids.for_each(|pid| taskset(["-apc", cores[cores.len() - 1], &pid.to_string()]));
    taskset(["-pc", cores[0], field("Pid:")]);
}
