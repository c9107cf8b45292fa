// The documented names of the last release that were removed on purpose, by section of the snapshot.
// Each one needs an upgrade step in the changelog.
export const REMOVALS: Record<string, string[]> = {};
