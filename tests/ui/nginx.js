// nginx.js - a real proxy that asks for a password, and a count of the browser's prompts for it.
'use strict';
const {spawn} = require('child_process');
const {once} = require('events');
const fs = require('fs');
const net = require('net');
const {directory, inCluster, untilTrue} = require('./suite.js');

const freePort = () => inCluster('free_ports', '1').trim();

// Calls run() while nginx serves the address with the directives of one server block.
async function withNginx(address, directives, run) {
  const prefix = fs.mkdtempSync(`${directory}/nginx-`);
  fs.writeFileSync(`${prefix}/passwords`, 'visitor:{PLAIN}open\n');
  fs.writeFileSync(`${prefix}/nginx.conf`, `daemon off; master_process off; pid nginx.pid; events {}
    http {
      access_log off;
      ${['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(name => `${name}_temp_path ${name};`).join(' ')}
      server { auth_basic internal; auth_basic_user_file ${prefix}/passwords; ${directives} }
    }`);
  const nginx = spawn('/usr/sbin/nginx', ['-p', prefix, '-c', 'nginx.conf', '-e', `${directory}/nginx.log`], {stdio: 'inherit'});
  const exit = once(nginx, 'exit'), [host, port] = address.split(':');
  try {
    await untilTrue('nginx listens', () => {
      const socket = net.connect(port, host);
      return once(socket, 'connect').then(() => socket.destroy(), () => false);
    });
    await run();
  } finally {
    nginx.kill();
    await exit;
  }
}

// Answers each prompt of the page for the proxy's password, as a user would. The driver's httpCredentials
// would do that without telling. Returns {count}.
async function countPrompts(page) {
  const session = await page.context().newCDPSession(page), prompts = {count: 0};
  const send = (method, params) => session.send(method, params).catch(() => {}); // the request may have ended
  session.on('Fetch.requestPaused', ({requestId}) => send('Fetch.continueRequest', {requestId}));
  session.on('Fetch.authRequired', ({requestId}) => {
    prompts.count++;
    send('Fetch.continueWithAuth',
         {requestId, authChallengeResponse: {response: 'ProvideCredentials', username: 'visitor', password: 'open'}});
  });
  await session.send('Fetch.enable', {handleAuthRequests: true});
  return prompts;
}

module.exports = {countPrompts, freePort, withNginx};
