// Ends the process on a version of Node that is too old. It runs before the build, so it is JavaScript that any version parses.
const [major, minor] = process.versions.node.split('.').map(Number);

if (major < 26 || (major === 26 && minor < 15)) {
  console.error(
    `Polylog needs Node 26.15 or later, but this is Node ${process.versions.node}; get it from https://nodejs.org/en/download.`,
  );
  process.exit(1);
}
