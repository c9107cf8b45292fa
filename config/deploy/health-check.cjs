#!/usr/bin/env node
// The image's health check: `polylog health --live` without the cost of loading the command.
// Unless a plain HTTP request succeeds, the command decides, and explains a failure.
// With --ready, it stands for `polylog health`.
const [state, ...flags] = process.argv[2] === '--ready' ? ['ready'] : ['live', '--live'];
const address = process.env.POLYLOG_ADMIN ?? '127.0.0.1:9640';
const [, host, port] = /^(?:http:\/\/)?([\w.-]+):(\d+)\/?$/.exec(address) ?? [];

function runCommand() {
  const { status } = require('node:child_process').spawnSync('polylog', ['health', ...flags], {
    stdio: 'inherit',
  });
  process.exitCode = status ?? 1;
}

if (host === undefined) runCommand();
else {
  let response = '';
  require('node:net')
    .connect(Number(port), host)
    .on('data', (chunk) => {
      response += chunk;
    })
    .on('error', () => undefined)
    .on('close', () =>
      response.startsWith('HTTP/1.1 200 ') ? process.stdout.write(`${state}\n`) : runCommand(),
    )
    .write(`GET /health/${state} HTTP/1.1\r\nHost: ${host}:${port}\r\nConnection: close\r\n\r\n`);
}
