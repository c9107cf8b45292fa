// Enforces the import direction and the absence of import cycles. Type-only imports count.
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path/posix';
import { describe, expect, it } from 'vitest';

/**
 * The sub-folders of each folder, from the highest layer to the lowest. A layer may import only the layers after it.
 * A file directly in the folder belongs to the highest layer that it imports, so lower layers must not import it.
 */
const LAYERS = {
  '': 'test src protocols storage',
  'storage/':
    'import backup inspect replica repair volume log-dirs state compression compaction partition recovery read write journal producers indexes cache segments zstd-files leveldb clock files format base',
  'protocols/': 'kafka mqtt writes mapping net records access cluster port',
  'protocols/kafka/':
    'client network handlers requests quotas security configs shares fetch groups transactions records messages wire',
  'protocols/mqtt/': 'admin bridge server fleet delivery sessions wire',
  'protocols/mqtt/server/': 'handlers pacing input transports cluster standalone system security',
  'protocols/mqtt/fleet/': 'silence added commands devices',
  'protocols/mqtt/delivery/': 'work-queues share retained last durable dispatch backlog order',
  'protocols/mqtt/sessions/': 'persistence publish live outcomes events state-records subscriptions',
  'protocols/mqtt/wire/': 'output records limits packets',
  'protocols/mqtt/server/cluster/': 'shares sessions devices retained',
  'src/':
    'dashboard testing aedes cli embedded admin series lifecycle erasure cluster import backup security hub topic-index metrics logging config features',
  'src/features/': 'delayed sinks queues schemas',
  'src/admin/':
    'dashboard cluster monitoring openapi node prometheus series schemas delayed sinks customers devices commands mqtt queues transactions groups tail records decoding topics security auth http',
  'src/cluster/':
    'backup offline operations topics forwarding volume replication controller membership metadata peers etcd',
  'src/cli/':
    'demo import backup bench log messages sending provisioning admin init server credentials terminal',
};

/** Root files that name the services of all layers, and that lower layers still import. */
const SHARED_CONTEXTS = ['storage/store-context.ts', 'protocols/kafka/api.ts'];

/** The only imports into a protocol's folder from outside, as [importer, imported] patterns. */
const PROTOCOL_IMPORTS = [
  [/^src\/broker\.ts$/, /./],
  [/^src\/fetch\.worker\.ts$/, /^protocols\/kafka\/fetch\/span-encoding\.ts$/],
  [/^src\/polylog\.ts$/, /^protocols\/mqtt\/hooks\.ts$/],
  [/^src\/cli\/(bench|demo)\//, /^protocols\/kafka\/(client\/|wire\/|messages\/|records\/|error-codes)/],
  [/^src\/cli\/credentials\/kafka-login\.ts$/, /^protocols\/kafka\/client\//],
  [/^src\/import\//, /^protocols\/kafka\/(client\/|wire\/|messages\/|records\/|error-codes)/],
  [
    /^src\/import\//,
    /^protocols\/kafka\/(configs\/broker-configs|coordinator-state|groups\/state-records|security\/acls)\.ts$/,
  ],
  [/^src\/features\/sinks\/writers\/kafka/, /^protocols\/kafka\/(client\/|messages\/|error-codes)/],
];

/** The files of the hub that the dashboard bundles. They import only each other. */
const SHARED_WITH_DASHBOARD = [
  'protocols/mapping/sparkplug-topic.ts',
  'src/admin/bounds.ts',
  'src/admin/commands/command-id.ts',
  'src/admin/csv.ts',
  'src/admin/forwarder-states.ts',
  'src/admin/record-csv.ts',
  'src/admin/series/csv.ts',
  'src/config/definitions/topic-names.ts',
  'src/config/units.ts',
  'src/features/schemas/formats/json-keywords.ts',
  'protocols/mapping/overflow-topic.ts',
  'protocols/mapping/topic-filter.ts',
  'protocols/records/reading-number.ts',
  'storage/base/time-spec.ts',
  'storage/base/time-text.ts',
  'storage/base/zone-names.ts',
];

const SCHEMA_FORMATS = 'src/features/schemas/formats/';
const MQTT_MODE_FOLDER = /^protocols\/mqtt\/server\/(standalone|cluster)\//;
/** The names that distinguish a single node from a cluster. */
const MODE_NAME = /\b(multiNode|isClustered|isReplicated|order\.isEnabled)\b/;

/**
 * A record reaches a log only through a `RecordWriter`. These are all the files that append, or use one or an
 * encoder, each with the check from protocols/writes/ that it must call. A new writer also needs a row in
 * test/protocols/writes/rules.test.ts.
 */
const WRITERS = {
  'protocols/kafka/handlers/produce.ts': 'topicRules',
  'protocols/mqtt/server/handlers/publish.ts': 'checkMessage',
  'protocols/mqtt/server/system/direct-publish.ts': 'checkMessage',
  'protocols/mqtt/server/system/delayed-publish.ts': 'checkMessage',
  'src/features/delayed/kafka-target.ts': 'checkRecord',
  'src/admin/records/append.ts': 'checkRecord',
  'protocols/writes/side-copy.ts': 'checkRecord',
};
/** Encoders and steps of a write, with the only files that may call them. */
const WRITER_PARTS = {
  'protocols/writes/plain-record.ts': {},
  'protocols/records/delay-topic.ts': {},
  'protocols/kafka/records/record-mapping.ts': {},
  'protocols/mqtt/wire/records/publish-record-writer.ts': {},
  'protocols/mqtt/sessions/publish/publish.ts': {
    'Publish.read': ['protocols/mqtt/server/handlers/publish.ts'],
  },
  'protocols/kafka/records/delayed-records.ts': {
    writeDelayedRecords: ['protocols/kafka/handlers/produce.ts'],
  },
  'protocols/mqtt/sessions/events/event-record.ts': {
    appendEvent: ['protocols/mqtt/sessions/events/event-topic.ts'],
  },
  'protocols/mqtt/delivery/retained/retained-messages.ts': {
    'retained.append': [
      'protocols/mqtt/server/handlers/publish.ts',
      'protocols/mqtt/server/system/direct-publish.ts',
    ],
  },
};
/** The port and its implementation, which forward records and write the internal topics. */
const BELOW_THE_RULES = /^(storage|protocols\/port|src\/hub|src\/cluster)\//;
const WRITES_RECORDS =
  /\b(PublishRecordWriter|startRecord|repeatRecord|writePlainRecord|writeRecords(InParts)?|writeDelayRecord)\b|\bhub\.publish\(|\b(partition|dataPlane)\??\.append\(/;
/** The names that only protocols/writes/ reads or calls on a writer's behalf. */
const RULE_INPUTS =
  /\b(clientEventsTopic|cleanupPolicy|maxMessageBytes|messageTimestamp\w+)\b|\bconfig\.validation\b|\bvalidation\.check\(/;

/** The name of the header that selects an MQTT topic. The other routing headers have no effect without it. */
const TOPIC_HEADER_NAME = /['"`]mqtt\.topic['"`](?! header|\.)|\bATTRIBUTE\.TOPIC\b|\bnew RoutingHeaders\b/;
/** These write, print or drop the attribute or header, and never route by it. */
const TOPIC_ATTRIBUTE_USERS = [
  'protocols/mqtt/wire/records/record-mapping.ts',
  'src/admin/records/json.ts',
  'src/dashboard/publish/kafka-editor.tsx',
  'src/features/sinks/writers/record-parts.ts',
];
/** The hub's mapping in each mode, and those compiled from a pending configuration. */
const MAPPING_OWNERS = [
  'src/cluster/node.ts',
  'src/hub/hub.ts',
  'src/hub/topics/schema-bindings.ts',
  'src/lifecycle/single-node.ts',
];

/** Returns how a file's code gets around the write rules, if it does. */
function bypassedWriteRule(file, code) {
  if (BELOW_THE_RULES.test(file)) return undefined;
  for (const [part, callersByName] of Object.entries(WRITER_PARTS))
    for (const [name, callers] of Object.entries(callersByName))
      if (file !== part && code.includes(`${name}(`) && !callers.includes(file)) return `it calls ${name}`;
  if (file in WRITERS && !code.includes(`${WRITERS[file]}(`)) return `it does not call ${WRITERS[file]}`;
  const isKnown = file in WRITERS || file in WRITER_PARTS;
  if (!isKnown && WRITES_RECORDS.test(code)) return 'it writes records, but is not in WRITERS';
  if ((isKnown || code.includes('prepareSideCopy(')) && RULE_INPUTS.test(code))
    return 'it reads a rule itself';
  return code.includes('validation.check(') && !file.startsWith('protocols/writes/')
    ? 'it does not use checkValue'
    : undefined;
}

/** Returns the rule that an import breaks, if any. */
function brokenRule(from, to) {
  if (SHARED_WITH_DASHBOARD.includes(from) && !SHARED_WITH_DASHBOARD.includes(to))
    return 'a file that the dashboard bundles imports only other such files';
  if (from.startsWith('src/dashboard/') && to.startsWith('src/admin/')) return undefined;
  if (from.startsWith('src/dashboard/') && SHARED_WITH_DASHBOARD.includes(to)) return undefined;
  if (from.startsWith(SCHEMA_FORMATS) && !to.startsWith(SCHEMA_FORMATS) && !to.startsWith('storage/base/'))
    return 'the schema formats import only the base layer';
  for (const [parent, layers] of Object.entries(LAYERS)) {
    const folders = [from, to].map((path) => new RegExp(`^${parent}([^/]+)/`).exec(path)?.[1]);
    if (folders.includes(undefined)) continue;
    const [source, target] = folders.map((folder) => layers.split(' ').indexOf(folder));
    if (source < 0 || target < 0) return `a sub-folder of ${parent} is missing from LAYERS`;
    if (source > target) return 'a layer imports only lower layers';
  }
  if (from.startsWith('src/dashboard/') !== to.startsWith('src/dashboard/'))
    return 'the dashboard and the hub share only the HTTP API';
  const mode = MQTT_MODE_FOLDER.exec(to)?.[0];
  if (mode !== undefined && !from.startsWith(mode) && from !== 'protocols/mqtt/front-end.ts')
    return 'only front-end.ts imports the folder of a mode';
  if (to.startsWith('storage/base/')) return undefined;
  if (from.startsWith('storage/base/')) return 'the base layer imports nothing else';
  if (to.startsWith('storage/') && !from.startsWith('storage/')) {
    if (/^(protocols|src\/features)\//.test(from))
      return 'protocols and features reach the store through the port';
    if (!to.endsWith('/index.ts')) return 'src imports the store through an index file';
  }
  const protocol = /^protocols\/(kafka|mqtt)\//.exec(to)?.[0];
  if (protocol === undefined || from.startsWith(protocol)) return undefined;
  const isAllowed = PROTOCOL_IMPORTS.some(([source, target]) => source.test(from) && target.test(to));
  return isAllowed ? undefined : 'only the composition root imports a protocol';
}

/** Returns the chains by which a layer imports a higher one through the files directly in their parent folder. */
function chainsThroughRootFiles(graph) {
  const chains = [];
  for (const [parent, layers] of Object.entries(LAYERS)) {
    const isRootFile = (file) =>
      file.startsWith(parent) && !file.includes('/', parent.length) && !SHARED_CONTEXTS.includes(file);
    const rank = (file) =>
      file.startsWith(parent) ? layers.split(' ').indexOf(file.slice(parent.length).split('/')[0]) : -1;
    for (const [from, targets] of graph) {
      if (rank(from) < 0) continue;
      const trails = new Map(targets.filter(isRootFile).map((root) => [root, `${from} → ${root}`]));
      for (const [root, trail] of trails)
        for (const to of graph.get(root) ?? []) {
          if (isRootFile(to) && !trails.has(to)) trails.set(to, `${trail} → ${to}`);
          if (rank(to) >= 0 && rank(to) < rank(from)) chains.push(`${trail} → ${to}`);
        }
    }
  }
  return chains;
}

const withoutComments = (text) => text.replace(/^\s*(\/\/|\/?\*).*/gm, '');

function specifiersOf(text) {
  const code = withoutComments(text);
  const pattern = /(?:^(?:import|export)\b(?:[\w\s{},*$]*?\bfrom)?|\bimport\()\s*'([^']+)'/gm;
  return [...code.matchAll(pattern)].map((match) => match[1]);
}

function cyclesOf(graph) {
  const cycles = [];
  const visited = new Set();
  const visit = (file, trail) => {
    if (trail.includes(file)) cycles.push([...trail.slice(trail.indexOf(file)), file].join(' → '));
    if (visited.has(file)) return;
    visited.add(file);
    for (const target of graph.get(file) ?? []) visit(target, [...trail, file]);
  };
  for (const file of graph.keys()) visit(file, []);
  return cycles;
}

describe('the source', () => {
  const sources = ['src', 'protocols', 'storage']
    .flatMap((folder) => readdirSync(folder, { recursive: true }).map((file) => join(folder, file)))
    .filter((file) => /\.tsx?$/.test(file))
    .map((file) => [file, specifiersOf(readFileSync(file, 'utf8'))]);
  const graph = new Map(
    sources.map(([file, specifiers]) => [
      file,
      specifiers.filter((name) => name.startsWith('.')).map((name) => join(dirname(file), name)),
    ]),
  );

  it('imports in one direction', () => {
    const violations = [...graph].flatMap(([from, targets]) =>
      targets.filter((to) => brokenRule(from, to)).map((to) => `${from} → ${to}: ${brokenRule(from, to)}`),
    );
    expect(violations).toEqual([]);
  });

  it('imports no higher layer through a root file', () => {
    expect(chainsThroughRootFiles(graph)).toEqual([]);
  });

  it('imports only types from the hub into the dashboard, apart from the shared files', () => {
    const bundled = [...graph.keys()]
      .filter((file) => file.startsWith('src/dashboard/'))
      .flatMap((file) =>
        specifiersOf(readFileSync(file, 'utf8').replace(/^import type [^;]*;/gm, ''))
          .filter((name) => name.startsWith('.'))
          .map((name) => join(dirname(file), name)),
      );
    expect(bundled).toContain('src/admin/csv.ts');
    expect(
      bundled.filter((file) => !file.startsWith('src/dashboard/') && !SHARED_WITH_DASHBOARD.includes(file)),
    ).toEqual([]);
  });

  it('has no import cycles', () => {
    expect(cyclesOf(graph)).toEqual([]);
  });

  it('does not test the mode in the MQTT handlers or connection', () => {
    const files = [...graph.keys()].filter((file) =>
      /^protocols\/mqtt\/(server\/handlers\/|connection\.ts)/.test(file),
    );
    expect(files).toContain('protocols/mqtt/connection.ts');
    expect(files).toContain('protocols/mqtt/server/handlers/connect.ts');
    expect(files.filter((file) => MODE_NAME.test(readFileSync(file, 'utf8')))).toEqual([]);
  });

  it('names no feature in the lifecycle code', () => {
    const files = [...graph.keys()].filter((file) => file.startsWith('src/lifecycle/'));
    expect(files).toContain('src/lifecycle/services.ts');
    const featureName = /queues|schemas|sinks|delayed|\.delays\?|delayQueue/i;
    // `action: 'delayed'` is a label of the memory budget's metric.
    const code = (file) => readFileSync(file, 'utf8').replace("action: 'delayed'", '');
    expect(files.filter((file) => featureName.test(code(file)))).toEqual([]);
  });

  it('writes to topics only under the rules of protocols/writes/', () => {
    expect([...graph.keys()]).toEqual(expect.arrayContaining(Object.keys({ ...WRITERS, ...WRITER_PARTS })));
    const violations = [...graph.keys()].flatMap((file) => {
      const reason = bypassedWriteRule(file, withoutComments(readFileSync(file, 'utf8')));
      return reason === undefined ? [] : [`${file}: ${reason}`];
    });
    expect(violations).toEqual([]);
  });

  it('interprets the routing headers only in protocols/mapping/', () => {
    const outside = [...graph.keys()]
      .filter((file) => !file.startsWith('protocols/mapping/'))
      .sort()
      .map((file) => [file, withoutComments(readFileSync(file, 'utf8'))]);
    const filesWith = (pattern) => outside.filter(([, code]) => pattern.test(code)).map(([file]) => file);
    expect(filesWith(TOPIC_HEADER_NAME)).toEqual(TOPIC_ATTRIBUTE_USERS);
    expect(filesWith(/\bnew Mappings\(/)).toEqual(MAPPING_OWNERS);
  });

  it('imports only declared runtime dependencies', () => {
    const { dependencies } = JSON.parse(readFileSync('package.json', 'utf8'));
    // The dashboard's libraries are bundled at build time.
    const packages = sources
      .filter(([file]) => !file.startsWith('src/dashboard/'))
      .flatMap(([, specifiers]) => specifiers.filter((name) => !/^(\.|node:)/.test(name)))
      .map((name) => /^(@[^/]+\/)?[^/]+/.exec(name)[0]);
    expect(packages).toContain('classic-level');
    expect(packages.filter((name) => !(name in dependencies))).toEqual([]);
  });
});

describe('the checks', () => {
  it.each([
    ['storage/a.ts', 'protocols/port/index.ts'],
    ['storage/format/a.ts', 'storage/write/b.ts'],
    ['storage/unlisted/a.ts', 'storage/write/b.ts'],
    ['storage/base/a.ts', 'storage/errors.ts'],
    ['protocols/mqtt/wire/packets/a.ts', 'protocols/mqtt/sessions/live/b.ts'],
    ['protocols/mqtt/delivery/durable/a.ts', 'protocols/mqtt/fleet/devices/b.ts'],
    ['protocols/mqtt/unlisted/a.ts', 'protocols/mqtt/wire/packets/b.ts'],
    ['protocols/kafka/a.ts', 'protocols/mqtt/b.ts'],
    ['protocols/mqtt/server/handlers/a.ts', 'protocols/mqtt/server/cluster/sessions/b.ts'],
    ['protocols/mqtt/client.ts', 'protocols/mqtt/server/standalone/b.ts'],
    ['protocols/mqtt/server/cluster/a.ts', 'protocols/mqtt/server/standalone/b.ts'],
    ['protocols/mqtt/server/standalone/a.ts', 'protocols/mqtt/server/cluster/b.ts'],
    ['protocols/kafka/a.ts', 'storage/index.ts'],
    ['src/hub/a.ts', 'storage/segments/b.ts'],
    ['src/hub/a.ts', 'protocols/kafka/b.ts'],
    ['src/config/a.ts', 'src/security/b.ts'],
    ['src/a.ts', 'test/helpers/b.ts'],
  ])('reject %s → %s', (from, to) => {
    expect(brokenRule(from, to)).toBeDefined();
  });

  it.each([
    ['src/features/sinks/a.ts', 'hub.publish(target, fill)'],
    ['src/features/sinks/a.ts', 'log.append(options, (writer) => writer.startRecord(0, key, 0, 1, 0))'],
    ['src/admin/a.ts', 'send(log, (writer) => writePlainRecord(writer, 0, record, null))'],
    ['src/admin/a.ts', 'validation.check(topic, value, [], 0)'],
    ['protocols/mqtt/a.ts', 'appendEvent(hub, order, rules, id, event)'],
    [
      'src/features/queues/a.ts',
      'if (topic.config.maxMessageBytes > 0) prepareSideCopy(hub, topic, request)',
    ],
    ['protocols/kafka/handlers/produce.ts', 'partition.append(options, fill)'],
  ])('reject the write in %s: %s', (file, code) => {
    expect(bypassedWriteRule(file, code)).toBeDefined();
  });

  it('detect an import of a higher layer through root files', () => {
    const imports = {
      'storage/write/a.ts': ['storage/b.ts'],
      'storage/format/a.ts': ['storage/b.ts'],
      'storage/b.ts': ['storage/c.ts'],
      'storage/c.ts': ['storage/write/d.ts'],
    };
    expect(chainsThroughRootFiles(new Map(Object.entries(imports)))).toEqual([
      'storage/format/a.ts → storage/b.ts → storage/c.ts → storage/write/d.ts',
    ]);
  });

  it('detect a cycle', () => {
    expect(cyclesOf(new Map(Object.entries({ a: ['b'], b: ['c'], c: ['b'] })))).toEqual(['b → c → b']);
  });

  it('read every form of import and ignore comments', () => {
    const text = `import type {\n  A,\n} from 'a';\nexport type * from 'b';\nimport 'c';\nawait import('d');\n// import('e')`;
    expect(specifiersOf(text)).toEqual(['a', 'b', 'c', 'd']);
  });
});
