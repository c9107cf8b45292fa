import { session } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import type { Page } from '../api/types.ts';
import { link } from '../state/route.ts';
import { Card, ProtocolBadge } from '../ui/layout.tsx';

interface Listener {
  protocol: string;
  host: string;
  port: number;
  tls: boolean;
}

const COMMANDS = {
  mqtt: ({ host, port, tls }: Listener, hasLogin: boolean) => [
    `mosquitto_pub -h ${host} -p ${port} -t hello/world -m 'hello from MQTT'`,
    tls && '--cafile ca.pem',
    hasLogin && '-u USER -P PASSWORD',
  ],
  kafka: ({ host, port, tls }: Listener, hasLogin: boolean) => [
    `echo 'hello from Kafka' | kcat -P -b ${brokerArgument(host, port)} -t hello`,
    tls && `-X security.protocol=${hasLogin ? 'SASL_SSL' : 'SSL'} -X ssl.ca.location=ca.pem`,
    !tls && hasLogin && '-X security.protocol=SASL_PLAINTEXT',
    hasLogin && '-X sasl.mechanism=PLAIN -X sasl.username=USER -X sasl.password=PASSWORD',
  ],
};

/** An IPv6 address needs brackets, which a shell would treat as a glob. */
function brokerArgument(host: string, port: number): string {
  return host.includes(':') ? `'[${host}]:${port}'` : `${host}:${port}`;
}

/** Shown on an empty hub, with the addresses of its listeners. */
export function FirstMessage() {
  const listeners = useApi<Page<Listener>>('listeners', 0).data?.items;
  const hasLogin = Boolean(session.value?.security);
  return (
    <Card title="Send your first message">
      <p class="muted">
        This hub has no records yet. Run one of these commands, or{' '}
        <a href={link('publish')}>publish from here</a>.
        {hasLogin && ' Replace USER and PASSWORD. A listener without plain logins needs other options.'}
      </p>
      {(['mqtt', 'kafka'] as const).map((protocol) => {
        const listener = listeners?.find((candidate) => candidate.protocol === protocol);
        if (listener === undefined) return null;
        const host = ['0.0.0.0', '::'].includes(listener.host)
          ? location.hostname.replace(/[[\]]/g, '')
          : listener.host;
        return (
          <div key={protocol} class="command">
            <ProtocolBadge protocol={protocol} />
            <pre>
              {COMMANDS[protocol]({ ...listener, host }, hasLogin)
                .filter(Boolean)
                .join(' \\\n  ')}
            </pre>
          </div>
        );
      })}
    </Card>
  );
}
