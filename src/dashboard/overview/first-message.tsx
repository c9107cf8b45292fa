import { session } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import type { Page } from '../api/types.ts';
import { link } from '../state/route.ts';
import { Card, ProtocolBadge } from '../ui/layout.tsx';

const COMMANDS = {
  mqtt: (host: string, port: number) =>
    `mosquitto_pub -h ${host} -p ${port} -t hello/world -m 'hello from MQTT'`,
  kafka: (host: string, port: number) =>
    `echo 'hello from Kafka' | kcat -P -b ${brokerArgument(host, port)} -t hello`,
};

/** An IPv6 address needs brackets, which a shell would treat as a glob. */
function brokerArgument(host: string, port: number): string {
  return host.includes(':') ? `'[${host}]:${port}'` : `${host}:${port}`;
}

/** Shown on an empty hub, with the addresses of its listeners. */
export function FirstMessage() {
  const listeners = useApi<Page<{ protocol: string; host: string; port: number }>>('listeners', 0).data
    ?.items;
  return (
    <Card title="Send your first message">
      <p class="muted">
        This hub has no records yet. Run one of these commands, or{' '}
        <a href={link('publish')}>publish from here</a>.
        {session.value?.security && ' Add the credentials and TLS options that the listener requires.'}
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
            <pre>{COMMANDS[protocol](host, listener.port)}</pre>
          </div>
        );
      })}
    </Card>
  );
}
