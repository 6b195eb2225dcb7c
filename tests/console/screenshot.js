// screenshot.js FILE: runs a small shop's workload on three nodes for a minute, and saves a picture of the overview.
const { Browser, Cluster, shows, sleep } = require('./support');

const GROUPS_BY_TOPIC = { orders: ['billing', 'shipping'], payments: ['fraud-check'], clicks: ['analytics'] };
const [STEPS, STEP_MS] = [1200, 50];

async function runWorkload(cluster) {
  const producers = [];
  for (const [topic, groups] of Object.entries(GROUPS_BY_TOPIC)) {
    await cluster.weir(['topic', 'create', topic, '--partitions', '6']);
    producers.push(cluster.background('kcat', ['-P', '-t', topic]));
    for (const group of groups) cluster.background('kcat', ['-Xauto.commit.interval.ms=1000', '-G', group, topic]);
  }
  for (let step = 0; step < STEPS; step++) {
    const message = `${JSON.stringify({ id: step, note: 'x'.repeat(200) })}\n`;
    const count = 40 + step / 30 + 15 * Math.sin(step / 70);
    producers.forEach((producer) => producer.stdin.write(message.repeat(count)));
    await sleep(STEP_MS);
  }
}

async function main([path]) {
  const settings = ['weir.console.cluster.name=shop'];
  const [cluster, browser] = await Promise.all([Cluster.start({ settings }), Browser.launch()]);
  try {
    const page = await browser.open(cluster.nodes[0].url, { user: 'admin', viewport: { width: 1400, height: 835 } });
    await runWorkload(cluster);
    await shows(page, '/', /Traffic/);
    await page.screenshot({ path, caret: 'initial' });
  } finally {
    await Promise.all([browser.close(), cluster.stop()]);
  }
}

main(process.argv.slice(2));
