// Preloaded into a hub. While its directory has a file named `full` it sees 1 MiB of free space, and while it has one
// named `hung` none of its asynchronous writes starts.
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { dirname, join } from 'node:path';

const directory = dirname(process.argv[process.argv.indexOf('--config') + 1]);
const isSet = (flag) => fs.existsSync(join(directory, flag));

const { statfs } = fs.promises;
fs.promises.statfs = async (path) => {
  const status = await statfs(path);
  if (isSet('full')) status.bavail = Math.floor(2 ** 20 / status.bsize);
  return status;
};

const { write } = fs;
fs.write = function holdWrite(descriptor, ...rest) {
  // Descriptors 1 and 2 carry the log.
  if (descriptor > 2 && isSet('hung')) setTimeout(holdWrite, 50, descriptor, ...rest);
  else write(descriptor, ...rest);
};

syncBuiltinESMExports();
