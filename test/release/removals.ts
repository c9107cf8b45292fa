// The documented names of the last release that were removed on purpose, by section of the snapshot.
// Each one needs an upgrade step in the changelog.
export const REMOVALS: Record<string, string[]> = {
  // The manual never showed these. They are in the snapshot because it has the word `hub` in other code.
  'declared types': ['polylog type Polylog.hub', 'polylog/aedes openAedesStore(0).hub'],
};
