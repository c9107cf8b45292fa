// Checks that the files in config/deploy/ use valid configurations, matching ports, and existing files and commands.
import { existsSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { describe, expect, it } from 'vitest';
import { parse, parseAllDocuments } from 'yaml';
import { runCommandLine } from '../../src/cli/program.ts';
import { loadConfig, readConfig } from '../../src/config/load.ts';
import { formatIssue } from '../../src/config/sources.ts';

const root = path.join(import.meta.dirname, '../..');
const readDeployFile = (name: string): string => readFileSync(path.join(root, 'config/deploy', name), 'utf8');

interface Listener {
  readonly name: string;
  readonly protocol: string;
  readonly host: string;
  readonly port: number;
}

/** Returns the listeners that are not on loopback. Throws if the configuration is invalid or insecure. */
async function listenersOf(
  text: string,
  environment: Record<string, string> = {},
): Promise<readonly Listener[]> {
  const options = { file: 'polylog.toml', environment, settings: [], workingDirectory: root };
  const { config, issues } = readConfig(text, options);
  if (config === undefined) throw new Error(issues?.map(formatIssue).join('\n'));
  expect(config.broker.dataDirectory).toBe('/var/lib/polylog');
  const exposed = config.broker.listeners.filter(({ host }) => host !== '127.0.0.1');
  expect(exposed.filter(({ tls, auth, anonymous }) => !tls || !auth || anonymous)).toEqual([]);
  return exposed;
}

const portsOf = (listeners: readonly { readonly port: number }[]): number[] =>
  listeners.map(({ port }) => port).sort((left, right) => left - right);

/** The Dockerfile's instructions, with continuation lines joined. */
const dockerfile = readDeployFile('Dockerfile')
  .replace(/\\\n\s*/g, '')
  .split('\n')
  .map((line) => /^([A-Z]+) (.*)$/.exec(line))
  .flatMap((match) => (match === null ? [] : [{ instruction: match[1]!, text: match[2]! }]));
const argumentsOf = (instruction: string): string[] =>
  dockerfile.filter((step) => step.instruction === instruction).map((step) => step.text);

/** Whether the command and its options appear in the CLI help. */
async function isCommand([command = '', ...argv]: readonly string[]): Promise<boolean> {
  let help = '';
  const exitCode = await runCommandLine([command, '--help'], {
    out: (text) => {
      help += text;
    },
    write: async () => true,
    err: () => undefined,
    environment: {},
    workingDirectory: root,
  });
  const options = argv.filter((word) => word.startsWith('--'));
  return (
    exitCode === 0 && help.includes(`polylog ${command} `) && options.every((option) => help.includes(option))
  );
}

describe('Dockerfile', () => {
  it('binds all interfaces and exposes every configured port', async () => {
    const listeners = await listenersOf(readDeployFile('container.toml'));
    expect(listeners.every(({ host }) => host === '0.0.0.0')).toBe(true);
    expect(portsOf(listeners)).toEqual(
      portsOf(
        argumentsOf('EXPOSE')[0]!
          .split(' ')
          .map((port) => ({ port: Number(port) })),
      ),
    );
  });

  it('advertises separate addresses to the host and to other containers', async () => {
    const options = { file: 'config/deploy/container.toml', settings: [], workingDirectory: root };
    const advertised = async (environment: Record<string, string>) =>
      (await loadConfig({ ...options, environment })).config?.broker.listeners.flatMap(
        ({ advertised: address }) => address ?? [],
      );
    expect(await advertised({})).toEqual([
      { host: 'localhost', port: 9093 },
      { host: 'polylog', port: 19093 },
    ]);
    expect((await advertised({ POLYLOG_OUTSIDE: 'gateway.lan:9093' }))?.[0]).toEqual({
      host: 'gateway.lan',
      port: 9093,
    });
  });

  it('copies every build input and packaged file', () => {
    const copied = argumentsOf('COPY')
      .filter((copy) => !copy.startsWith('--from'))
      .flatMap((copy) => copy.split(' ').slice(0, -1));
    expect(copied.filter((file) => !existsSync(path.join(root, file)))).toEqual([]);
    const { include } = JSON.parse(readFileSync(path.join(root, 'tsconfig.build.json'), 'utf8')) as {
      include: string[];
    };
    expect(copied).toEqual(expect.arrayContaining([...include, 'tsconfig.json', 'tsconfig.build.json']));
    const { files } = JSON.parse(readFileSync(path.join(root, 'package.json'), 'utf8')) as {
      files: string[];
    };
    expect(copied).toEqual(
      expect.arrayContaining(
        files.map((file) => path.join('.', file)).filter((file) => file !== 'dist' && existsSync(file)),
      ),
    );
  });

  it('runs valid commands as a non-root user with a data volume', async () => {
    const health = JSON.parse(/CMD (\[.*\])$/.exec(argumentsOf('HEALTHCHECK')[0]!)![1]!) as string[];
    expect(health).toEqual(['polylog-live']);
    expect(argumentsOf('RUN').join()).toContain(
      '/config/deploy/health-check.cjs /usr/local/bin/polylog-live',
    );
    expect(JSON.parse(argumentsOf('ENTRYPOINT')[0]!)).toEqual(['tini', '-s', '--', 'polylog']);
    expect(await isCommand(JSON.parse(argumentsOf('CMD')[0]!) as string[])).toBe(true);
    expect([argumentsOf('USER'), argumentsOf('VOLUME'), argumentsOf('STOPSIGNAL')]).toEqual([
      ['node'],
      ['/var/lib/polylog'],
      ['SIGTERM'],
    ]);
    const bin = (
      JSON.parse(readFileSync(path.join(root, 'package.json'), 'utf8')) as { bin: { polylog: string } }
    ).bin;
    expect(argumentsOf('RUN').join('\n')).toContain(`/opt/polylog/${bin.polylog} `);
  });
});

describe('compose.yaml', () => {
  const { services, volumes } = parse(readDeployFile('compose.yaml')) as {
    services: {
      polylog: Record<string, unknown> & {
        ports: string[];
        volumes: string[];
        environment: Record<string, string>;
      };
    };
    volumes: Record<string, unknown>;
  };

  it('publishes every port except the internal Kafka listener', async () => {
    const { ports, environment } = services.polylog;
    const published = ports.map((mapping) => mapping.split(':').slice(-2).map(Number));
    expect(published.every(([outside, inside]) => outside === inside)).toBe(true);
    const listeners = await listenersOf(readDeployFile('container.toml'), {
      POLYLOG_INSIDE: environment['POLYLOG_INSIDE']!,
    });
    const outside = listeners.filter(({ name }) => name !== 'kafka-inside');
    expect(portsOf(published.map(([port]) => ({ port: port! })))).toEqual(portsOf(outside));
    expect(environment['POLYLOG_INSIDE']).toBe('polylog:19093');
  });

  it('builds the Dockerfile and mounts a data volume', () => {
    const { build, volumes: mounted } = services.polylog;
    const { context, dockerfile: file } = build as { context: string; dockerfile: string };
    const from = path.join(root, 'config/deploy', context);
    expect([path.resolve(from), existsSync(path.join(from, file))]).toEqual([path.resolve(root), true]);
    expect(mounted.map((mapping) => mapping.split(':'))).toEqual([
      ['data', '/var/lib/polylog'],
      ['secrets', '/etc/polylog-secrets'],
    ]);
    expect(Object.keys(volumes)).toEqual(['data', 'secrets']);
  });
});

describe('kubernetes.yaml', () => {
  interface Port {
    readonly name: string;
    readonly port: number;
    readonly containerPort: number;
    readonly targetPort: string;
  }
  interface Probe {
    readonly httpGet: { readonly path: string; readonly port: string };
  }
  const documents = parseAllDocuments(readDeployFile('kubernetes.yaml')).map((document) => {
    expect(document.errors).toEqual([]);
    return document.toJS() as {
      kind: string;
      metadata: { name: string };
      data: Record<string, string>;
      spec: Record<string, never>;
    };
  });
  const ofKind = (kind: string) => documents.filter((document) => document.kind === kind);
  const [statefulSet] = ofKind('StatefulSet');
  const { spec: pod, metadata } = (
    statefulSet!.spec as unknown as {
      template: {
        spec: Record<string, never>;
        metadata: { labels: Record<string, string>; annotations: Record<string, string> };
      };
    }
  ).template;
  const [container] = (pod as unknown as { containers: (Record<string, Probe> & { ports: Port[] })[] })
    .containers;
  const configuration = ofKind('ConfigMap')[0]!.data['polylog.toml']!;
  const environment = { POD_NAMESPACE: 'plant' };

  it('advertises a name that resolves from other namespaces', async () => {
    expect(container!['env']).toEqual([
      { name: 'POD_NAMESPACE', valueFrom: { fieldRef: { fieldPath: 'metadata.namespace' } } },
      { name: 'POLYLOG__USER__ADMIN__PASSWORD_FILE', value: '/etc/polylog-secrets/admin.password' },
    ]);
    const [kafka] = await listenersOf(configuration, environment);
    expect(kafka).toMatchObject({ advertised: { host: 'polylog.plant.svc', port: 9093 } });
  });

  it('has a container port and a service port for each listener', async () => {
    const listeners = (await listenersOf(configuration, environment)).map(({ name, port }) => ({
      name,
      port,
    }));
    const { ports } = container as unknown as { ports: Port[] };
    expect(ports.map(({ name, containerPort: port }) => ({ name, port }))).toEqual(listeners);
    for (const service of ofKind('Service')) {
      const { ports: served, selector } = service.spec as unknown as {
        ports: Port[];
        selector: Record<string, string>;
      };
      for (const { name, port, targetPort } of served) {
        expect(listeners).toContainEqual({ name, port });
        expect(targetPort).toBe(name);
      }
      expect(metadata.labels).toMatchObject(selector);
    }
  });

  it('probes /health/live on the admin port', async () => {
    const admin = (await listenersOf(configuration, environment)).find(({ protocol }) => protocol === 'http');
    for (const [probe, route] of [
      ['startupProbe', '/health/live'],
      ['readinessProbe', '/health/live'],
      ['livenessProbe', '/health/live'],
    ] as const)
      expect([probe, container![probe]?.httpGet]).toEqual([
        probe,
        { path: route, port: admin?.name, scheme: 'HTTPS' },
      ]);
    expect(metadata.annotations).toMatchObject({
      'prometheus.io/port': `${admin?.port}`,
      'prometheus.io/path': '/metrics',
    });
  });

  it('mounts the data and configuration at the paths the image uses', () => {
    const { volumeMounts } = container as unknown as { volumeMounts: { name: string; mountPath: string }[] };
    expect(volumeMounts).toEqual([
      { name: 'data', mountPath: '/var/lib/polylog' },
      {
        name: 'config',
        mountPath: path.dirname(/POLYLOG_CONFIG=(\S+)/.exec(argumentsOf('ENV').join(' '))![1]!),
      },
      { name: 'secrets', mountPath: '/etc/polylog-secrets', readOnly: true },
    ]);
    const { serviceName } = statefulSet!.spec as unknown as { serviceName: string };
    expect(ofKind('Service').map((document) => document.metadata.name)).toContain(serviceName);
  });
});

describe('polylog.service', () => {
  const unit = readDeployFile('polylog.service');
  const settingOf = (key: string): string | undefined => new RegExp(`^${key}=(.*)$`, 'm').exec(unit)?.[1];

  it.each(['ExecStartPre', 'ExecStart', 'ExecReload'])('%s is a command of the package', async (key) => {
    const [program, ...argv] = settingOf(key)!.split(' ');
    expect(program).toBe('/opt/polylog/node_modules/.bin/polylog');
    expect(await isCommand(argv)).toBe(true);
  });

  it('requires the mount of the default data directory', () => {
    expect(unit.split('[Service]')[0]).toContain(
      `\nRequiresMountsFor=${settingOf('WorkingDirectory')}/data\n`,
    );
  });

  it('reloads through the socket that the hub opens in its runtime directory', () => {
    const socket = `/run/${settingOf('RuntimeDirectory')}/reload`;
    expect(unit).toContain(`\nEnvironment=POLYLOG_RELOAD_SOCKET=${socket}\n`);
    expect(settingOf('ExecReload')!.split(' ').slice(1)).toEqual(['reload', '--socket', socket]);
  });

  it('sets readiness notification, a watchdog, and a sufficient stop timeout and file limit', () => {
    expect([settingOf('Type'), settingOf('NotifyAccess'), settingOf('WatchdogSec')]).toEqual([
      'notify',
      'all',
      '30s',
    ]);
    expect(Number.parseInt(settingOf('TimeoutStopSec')!, 10)).toBeGreaterThan(5);
    expect(Number(settingOf('LimitNOFILE'))).toBeGreaterThanOrEqual(65_536);
  });
});
