// A preload for a hub. It prints each V8 option that the hub sets. On SIGUSR2, it runs full collections with a large heap.
const { setTimeout: sleep } = require('node:timers/promises');
const v8 = require('node:v8');
const { runInNewContext } = require('node:vm');

const { setFlagsFromString } = v8;
const print = (line) => process.stderr.write(`${line}\n`);
v8.setFlagsFromString = (flag) => {
  print(`option ${flag}`);
  setFlagsFromString(flag);
};

process.on('SIGUSR2', async () => {
  print('collecting');
  globalThis.ballast = Array.from({ length: 100 }, () => new Array(2 ** 17).fill(0));
  const collect = runInNewContext('gc');
  for (let count = 0; count < 5; count++) {
    let isFinalized = false;
    globalThis.registry = new FinalizationRegistry(() => {
      isFinalized = true;
    });
    globalThis.registry.register({});
    for (; !isFinalized; await sleep(1)) collect();
  }
  print('collected');
});
