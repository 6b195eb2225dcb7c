// Measures the console on secured clusters, and prints Markdown tables.
//
//   bench.js pages [TOPICS]     page times with 10,000 topics, 100,000 partitions and 15,000 groups; then a broker hangs
//   bench.js cost [SECONDS]     CPU, memory, produce and scrape times, with and without an open console
const { Browser, Cluster, ROOT, assert, run, shows, sleep } = require('./support');
const { createGroups, createTopics } = require('./support/crowd');

const AS_SHIPPED = ['weir.console.wait.ms=900', 'weir.history.interval.ms=10000', 'offsets.topic.num.partitions=50'];
const PAGES = [
  '/', '/topics', '/topics?sort=-size', '/topics/topic-00001', '/groups', '/groups?sort=-lag',
  '/groups/show?id=group-00001', '/brokers', '/transactions', '/mirrors', '/users', '/acls',
];
const PRODUCER = `${__dirname}/support/produce_times.py`;
// The number of times that an open overview refreshes in a day.
const LOADS_PER_DAY = 8640;

const quantile = (values, share) => values.toSorted((a, b) => a - b)[Math.floor(share * (values.length - 1))];
const row = (...cells) => console.log(`| ${cells.join(' | ')} |`);
const header = (...cells) => [cells, cells.map(() => '---')].forEach((line) => row(...line));

async function timeMs(work) {
  const start = performance.now();
  await work();
  return performance.now() - start;
}

async function load(page, path) {
  const response = await page.request.get(path);
  const text = await response.text();
  await response.dispose();
  return { isComplete: response.ok() && !text.includes('information is missing'), bytes: text.length };
}

async function measurePages(cluster, page, topics = 10_000) {
  await createTopics(cluster, topics, 10);
  await createGroups(cluster, 1.5 * topics, topics);
  await shows(page, '/', new RegExp(`Groups\\s+${(1.5 * topics).toLocaleString('en')}\\s`, 'i'));
  await page.goto('about:blank');
  header('page', 'median ms', 'slowest of 5', 'complete', 'KB', 'ms while a broker hangs');
  for (const path of PAGES) {
    const [times, loads] = [[], []];
    for (let round = 0; round < 5; round++) times.push(await timeMs(async () => loads.push(await load(page, path))));
    // The broker continues before the controller fences it, so that each page meets a new hang.
    cluster.nodes.at(-1).process.kill('SIGSTOP');
    const hungMs = await timeMs(() => load(page, path));
    cluster.nodes.at(-1).process.kill('SIGCONT');
    const complete = loads.filter((one) => one.isComplete).length;
    const figures = [quantile(times, 0.5), quantile(times, 1), complete, loads[0].bytes / 1000, hungMs];
    row(`\`${path}\``, ...figures.map(Math.round));
    await sleep(3000);
  }
}

async function measureCost(cluster, page, seconds = 30) {
  const [node] = cluster.nodes;
  await createTopics(cluster, 100, 10);
  await createGroups(cluster, 100, 100);
  const cpuSeconds = () => cluster.nodes.reduce((sum, one) => sum + one.usage().cpuSeconds, 0);
  const scrape = async () => (await fetch(`http://127.0.0.1:${node.ports.http}/metrics`)).text();
  header('console', 'produce p50 ms', 'produce p99 ms', 'scrape p50 ms');
  for (const path of ['about:blank', '/', 'about:blank', '/']) {
    await page.goto(path);
    const scrapes = [];
    const scraper = setInterval(async () => scrapes.push(await timeMs(scrape)), 1000);
    const produce = await run(`${ROOT}/tests/runtimes.sh`, ['python', PRODUCER, cluster.bootstrap, cluster.dir, seconds]);
    clearInterval(scraper);
    const times = JSON.parse(produce);
    const figures = [quantile(times, 0.5), quantile(times, 0.99), quantile(scrapes, 0.5)];
    row(path === '/' ? 'open' : 'closed', ...figures.map((ms) => ms.toFixed(2)));
  }
  await page.goto('about:blank');
  const [cpuBefore, memoryBefore] = [cpuSeconds(), node.usage().memoryBytes];
  for (let round = 0; round < LOADS_PER_DAY; round++) assert((await load(page, '/')).isComplete);
  const [before, after] = [memoryBefore, node.usage().memoryBytes].map((bytes) => (bytes / 2 ** 20).toFixed(0));
  const percent = (100 * (cpuSeconds() - cpuBefore)) / 86_400;
  console.log(`\nThe refreshes of one day: ${percent.toFixed(3)} % of a core, all nodes; ${before} to ${after} MiB`);
}

async function main([what, size]) {
  const measure = { pages: measurePages, cost: measureCost }[what];
  assert(measure, 'usage: bench.js pages [TOPICS] | cost [SECONDS]');
  const cluster = await Cluster.start({ brokers: Number(process.env.BROKERS ?? 3), settings: AS_SHIPPED });
  const browser = await Browser.launch();
  try {
    await measure(cluster, await browser.open(cluster.nodes[0].url, { user: 'admin' }), size && Number(size));
  } finally {
    await Promise.all([browser.close(), cluster.stop()]);
  }
}

main(process.argv.slice(2));
