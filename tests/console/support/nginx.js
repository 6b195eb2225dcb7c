// Runs nginx as a reverse proxy in front of a test cluster.
const { once } = require('node:events');
const fs = require('node:fs');
const net = require('node:net');
const { kill, launch } = require('./cluster');
const { freePort } = require('./ports');
const { eventually } = require('./wait');

// Starts nginx with these locations until the test ends, and returns its URL. The upstream `weir` takes the nodes in
// turn. In front of a secured cluster, nginx ends TLS.
async function startNginx(test, cluster, nodes, locations) {
  const port = await freePort();
  const pem = cluster.file('node-1.pem');
  const tls = cluster.isSecured ? `ssl; ssl_certificate ${pem}; ssl_certificate_key ${pem}` : '';
  const buffers = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((it) => `${it}_temp_path nginx-${it};`);
  fs.writeFileSync(cluster.file('nginx.conf'), `
    daemon off; master_process off; pid nginx.pid; events {}
    http {
      access_log off; ${buffers.join(' ')}
      upstream weir { ${nodes.map((node) => `server 127.0.0.1:${node.ports.http};`).join(' ')} }
      server { listen 127.0.0.1:${port} ${tls}; ${locations} }
    }`);
  const args = ['-p', cluster.dir, '-c', 'nginx.conf', '-e', 'stderr'];
  const nginx = launch('nginx', args, { stdio: ['ignore', 'ignore', 'inherit'] });
  test.after(() => kill(nginx));
  await eventually(() => once(net.connect(port, '127.0.0.1').end(), 'connect'));
  return `${cluster.isSecured ? 'https' : 'http'}://127.0.0.1:${port}`;
}

module.exports = { startNginx };
