#!/usr/bin/env node
// The executable. It is a file of its own, because an old Node cannot parse the bundled command, and because the compile
// cache serves only the files that are loaded after it has been enabled.
require('./check-node.cjs');
const fs = require('node:fs');
const { homedir } = require('node:os');
const path = require('node:path');

/** Creates the directory unless it exists. True if only this user and root can replace its contents, which are code. */
function ensurePrivate(directory, isAncestor = false) {
  const parent = path.dirname(directory);
  if (parent !== directory && !ensurePrivate(parent, true)) return false;
  if (!fs.existsSync(directory)) {
    // A missing home directory stays missing, and root creates nothing in another user's directory.
    if (fs.statSync(parent).uid !== process.getuid() || directory === homedir()) return false;
    fs.mkdirSync(directory, { mode: 0o700 });
  }
  const { uid, mode } = fs.statSync(directory);
  // Others can add entries to a sticky directory, such as /tmp, but cannot replace one.
  const isProtected = (mode & 0o022) === 0 || (isAncestor && (mode & 0o1000) !== 0);
  return isProtected && (uid === 0 || uid === process.getuid());
}

// Compiling takes much of a short command's time. `start` changes V8's options, and V8 rejects code cached under others.
// `restore` and `import` need an empty directory, which may be the one that would get the cache.
if (!['start', 'restore', 'import'].includes(process.argv[2])) {
  try {
    const caches = process.env.XDG_CACHE_HOME || path.join(homedir(), '.cache');
    const directory = path.resolve(caches, 'polylog');
    if (ensurePrivate(directory)) require('node:module').enableCompileCache(directory);
  } catch {
    // The command runs without a cache, for example on a read-only file system.
  }
}
require('./command.cjs');
