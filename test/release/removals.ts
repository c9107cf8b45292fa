// The documented names of the last release that were removed on purpose, by section of the snapshot.
// Each one needs an upgrade step in the changelog.
export const REMOVALS: Record<string, string[]> = {
  // The manual never showed these. They are in the snapshot because it has the word `hub` in other code.
  'declared types': ['polylog type Polylog.hub', 'polylog/aedes openAedesStore(0).hub'],
  'commands and flags': ['polylog log cut'],
  'defined metrics': ['counter polylog_cluster_remote_read_omitted_bytes_total'],
  routes: [
    'GET /api/v1/consumers query details',
    'GET /api/v1/consumers/{protocol}/{id} query details',
    'GET /api/v1/device-logins/settings 200 application/json.awaitsUpgrade',
    'GET /api/v1/groups query details',
    'GET /api/v1/groups/{group}/offsets query details',
    'GET /api/v1/history query details',
    'GET /api/v1/mqtt/bridges query details',
    'GET /api/v1/mqtt/clients query details',
    'GET /api/v1/mqtt/clients/{client} query details',
    'GET /api/v1/mqtt/sessions/{client} query details',
    'GET /api/v1/overview 400',
    'GET /api/v1/overview query details',
    'GET /api/v1/topics/{topic}/partitions/{partition}/segments query details',
  ],
};
