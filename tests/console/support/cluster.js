// Starts Weir nodes on free ports, and runs the `weir` command and kcat against them.
const assert = require('node:assert/strict');
const { spawn } = require('node:child_process');
const crypto = require('node:crypto');
const { once } = require('node:events');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const { freePort } = require('./ports');
const { eventually } = require('./wait');

const ROOT = path.resolve(__dirname, '../../..');
const WEIR = process.env.WEIR_BINARY ?? path.resolve(ROOT, process.env.CARGO_TARGET_DIR ?? 'target', 'debug/weir');
const PASSWORD = 'a password of this test';
// Small internal topics start faster, and frequent samples fill the charts.
// A busy machine must not look like a hung broker.
const DEFAULTS = [
  'offsets.topic.num.partitions=3',
  'transaction.state.log.num.partitions=3',
  'share.coordinator.state.topic.num.partitions=3',
  'group.initial.rebalance.delay.ms=0',
  'weir.console.wait.ms=20000',
  'weir.history.interval.ms=1000',
];
// The commands that change the metadata, and the metrics that show how much of it a node has applied.
const CHANGE = /^(acl|config|mirror|topic|user) (add|create|delete|remove|set) /;
const CONTROLLER_OFFSET = /^kafka_controller_kafkacontroller_lastappliedrecordoffset (\S+)/m;
const BROKER_OFFSET = /^kafka_server_broker_metadata_metrics_last_applied_record_offset (\S+)/m;

const children = new Set();
process.on('exit', () => children.forEach((child) => child.kill('SIGKILL')));
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));

// Starts a program that ends with this process at the latest.
function launch(program, args, options = {}) {
  const child = spawn(program, args, options);
  children.add(child.on('exit', () => children.delete(child)));
  // A program may exit before it has read its input.
  child.stdin?.on('error', () => {});
  return child;
}

async function kill(child) {
  if (children.has(child)) await Promise.all([once(child, 'exit'), child.kill('SIGKILL')]);
}

// Runs a program to its end and returns its output as a Buffer. Throws if it fails.
async function run(program, args, input = '') {
  const child = launch(program, args, { timeout: 300_000 });
  child.stdin.end(input);
  const [out, err, [code]] = await Promise.all([child.stdout.toArray(), child.stderr.toArray(), once(child, 'close')]);
  assert.equal(code, 0, `${path.basename(program)} ${args.join(' ').slice(0, 300)}: ${err.join('')}`);
  return Buffer.concat(out);
}

class Node {
  // `ports` has the fields clients, nodes, controller and http.
  constructor(cluster, id, isBroker, ports) {
    Object.assign(this, { cluster, id, isBroker, ports });
    this.url = `${cluster.isSecured ? 'https' : 'http'}://127.0.0.1:${ports.http}`;
  }

  #settings() {
    const { ports, cluster } = this;
    const listeners = cluster.isSecured
      ? `CLIENTS://127.0.0.1:${ports.clients},NODES://127.0.0.1:${ports.nodes}`
      : `PLAINTEXT://127.0.0.1:${ports.clients}`;
    const controller = `CONTROLLER://127.0.0.1:${ports.controller}`;
    const roles = this.isBroker
      ? ['process.roles=broker,controller', `listeners=${listeners},${controller}`, `advertised.listeners=${listeners}`]
      : ['process.roles=controller', `listeners=${controller}`, `advertised.listeners=${controller}`];
    return [
      ...roles,
      `node.id=${this.id}`,
      `cluster.id=${cluster.id}`,
      `controller.quorum.voters=${cluster.nodes.map((node) => `${node.id}@127.0.0.1:${node.ports.controller}`)}`,
      `log.dirs=${cluster.file(`data-${this.id}`)}`,
      `weir.http.address=127.0.0.1:${ports.http}`,
      ...cluster.settings.map((setting) => setting.replaceAll('{id}', this.id).replaceAll('{dir}', cluster.dir)),
    ];
  }

  async start() {
    const config = this.cluster.isSecured ? ['--config', this.cluster.file(`server-${this.id}.properties`)] : [];
    const args = ['server', ...config, ...this.#settings().flatMap((setting) => ['--set', setting])];
    const log = fs.openSync(this.cluster.file(`node-${this.id}.log`), 'a');
    this.process = launch(WEIR, args, { stdio: ['ignore', log, log] });
    fs.closeSync(log);
    const isReady = async () => (await fetch(`http://127.0.0.1:${this.ports.http}/readyz`)).ok;
    await eventually(async () => assert(this.process.exitCode !== null || (await isReady()), this.log()));
    assert.equal(this.process.exitCode, null, this.log());
  }

  kill() {
    return kill(this.process);
  }

  log() {
    return fs.readFileSync(this.cluster.file(`node-${this.id}.log`), 'utf8');
  }

  async metric(pattern) {
    const response = await fetch(`http://127.0.0.1:${this.ports.http}/metrics`);
    return Number((await response.text()).match(pattern)[1]);
  }

  // The CPU time and the resident memory of the process.
  usage() {
    const fields = fs.readFileSync(`/proc/${this.process.pid}/stat`, 'utf8').split(' ').map(Number);
    return { cpuSeconds: (fields[13] + fields[14]) / 100, memoryBytes: fields[23] * 4096 };
  }
}

class Cluster {
  #clients = [];

  // Starts `brokers` combined nodes and then `controllers` nodes without a broker. A secured cluster uses the files of
  // `weir security init`, and its super user `admin` has PASSWORD. Settings may contain {id} and {dir}.
  static async start({ secured = true, brokers = 3, controllers = 0, settings = [] } = {}) {
    const cluster = Object.assign(new Cluster(), {
      id: `A${crypto.randomBytes(10).toString('hex')}A`,
      isSecured: secured,
      dir: path.join(os.tmpdir(), `weir-console-${crypto.randomUUID()}`),
      settings: [...DEFAULTS, ...settings],
      nodes: [],
    });
    for (let id = 1; id <= brokers + controllers; id++) {
      const ports = {};
      for (const name of ['clients', 'nodes', 'controller', 'http']) ports[name] = await freePort();
      cluster.nodes.push(new Node(cluster, id, id <= brokers, ports));
    }
    try {
      const nodes = cluster.nodes.flatMap((node) => ['--node', `${node.id}@127.0.0.1`]);
      if (secured) await run(WEIR, ['security', 'init', cluster.dir, ...nodes]);
      else fs.mkdirSync(cluster.dir);
      await Promise.all(cluster.nodes.map((node) => node.start()));
      if (secured) await cluster.addUser('admin');
    } catch (error) {
      await cluster.stop();
      throw error;
    }
    return cluster;
  }

  file(name) {
    return path.join(this.dir, name);
  }

  // The listeners for the administrator, who authenticates with a certificate.
  get bootstrap() {
    const brokers = this.nodes.filter((node) => node.isBroker);
    return brokers.map(({ ports }) => `127.0.0.1:${this.isSecured ? ports.nodes : ports.clients}`).join();
  }

  #command(program, args) {
    if (program === 'weir') {
      const config = this.isSecured ? ['--command-config', this.file('admin.properties')] : [];
      return [WEIR, [...args, '--bootstrap-server', this.bootstrap, ...config]];
    }
    const files = { ca: 'authority.pem', certificate: 'admin.pem', key: 'admin.pem' };
    const tls = Object.entries(files).map(([name, file]) => `-Xssl.${name}.location=${this.file(file)}`);
    // Older releases of librdkafka cannot match an IP address in a certificate.
    tls.push('-Xsecurity.protocol=ssl', '-Xssl.endpoint.identification.algorithm=none');
    return ['kcat', ['-b', this.bootstrap, ...(this.isSecured ? tls : []), ...args]];
  }

  // Runs `weir` as the administrator and returns its output as text. Waits until a change has reached all brokers.
  async weir(args, input) {
    const output = String(await run(...this.#command('weir', args), input));
    if (CHANGE.test(args.join(' '))) await this.#awaitMetadata();
    return output;
  }

  async #awaitMetadata() {
    const running = this.nodes.filter((node) => children.has(node.process));
    const brokers = running.filter((node) => node.isBroker);
    if (brokers.length < 2) return;
    const offsets = await eventually(() => Promise.all(running.map((node) => node.metric(CONTROLLER_OFFSET))));
    for (const node of brokers) {
      const isCurrent = async () => (await node.metric(BROKER_OFFSET)) >= Math.max(...offsets);
      await eventually(async () => assert(await isCurrent(), `the metadata of broker ${node.id} is behind`));
    }
  }

  // Runs kcat as the administrator and returns its output as a Buffer.
  kcat(args, input) {
    return run(...this.#command('kcat', args), input);
  }

  // Starts 'weir' or 'kcat' with an open standard input. It ends with the cluster. `handler` follows `--`.
  background(program, args, handler) {
    const [file, options] = this.#command(program, args);
    if (handler) options.push('--', ...handler);
    this.#clients.push(launch(file, options, { stdio: ['pipe', 'ignore', 'ignore'] }));
    return this.#clients.at(-1);
  }

  // Creates a user with PASSWORD. Each of `rights` is a list of options for `weir acl add`.
  async addUser(name, ...rights) {
    await this.weir(['user', 'set', name, '--password-file', '-'], PASSWORD);
    for (const options of rights) await this.weir(['acl', 'add', '--allow-principal', `User:${name}`, ...options]);
  }

  async stop() {
    await Promise.all([...this.#clients, ...this.nodes.map((node) => node.process)].map(kill));
    fs.rmSync(this.dir, { recursive: true, force: true });
  }
}

module.exports = { Cluster, PASSWORD, ROOT, WEIR, kill, launch, run };
