// What a test file needs, and the set-up that its tests share.
const { after, afterEach, before } = require('node:test');
const { Browser } = require('./browser');
const { Cluster } = require('./cluster');

// Starts a cluster and a browser for the tests of one file. `options` are those of Cluster.start, or a function that
// returns them. `prepare` fills the cluster. The result has the fields `cluster` and `browser` while tests run.
function setUp(options = {}, prepare = () => {}) {
  const suite = {
    open: (user = 'admin', more = {}) => suite.browser.open(suite.cluster.nodes[0].url, { user, ...more }),
  };
  before(async () => {
    suite.cluster = await Cluster.start(typeof options === 'function' ? await options() : options);
    suite.browser = await Browser.launch();
    await prepare(suite.cluster);
  });
  afterEach(() => suite.browser?.closeTabs());
  after(() => Promise.all([suite.browser?.close(), suite.cluster?.stop()]));
  return suite;
}

module.exports = {
  ...require('./browser'),
  ...require('./cluster'),
  ...require('./ports'),
  ...require('./wait'),
  assert: require('node:assert/strict'),
  isLong: process.env.CONSOLE === 'long',
  setUp,
  test: require('node:test').test,
};
