import { session } from '../api/client.ts';
import { useEndpoint } from '../api/endpoints.ts';
import { useRole } from '../api/hooks.ts';
import { kcatLine, mosquittoLine } from '../format/command-lines.ts';
import { link } from '../state/route.ts';
import { CaDownload } from '../ui/ca-download.tsx';
import { Card, ProtocolBadge } from '../ui/layout.tsx';
import { TextBlock } from '../ui/text-block.tsx';

/** Shown on an empty hub. The commands use the signed-in user, because a device may write only to its own topics. */
export function FirstMessage() {
  const [mqtt, kafka] = [useEndpoint('mqtt'), useEndpoint('kafka')];
  const mayWrite = useRole('operator');
  const user = session.value?.security ? (mayWrite && session.value.user) || 'USER' : undefined;
  const ca = mqtt?.caCertificate ?? kafka?.caCertificate;
  const lines = [
    ['mqtt', mqtt && mosquittoLine('mosquitto_pub', mqtt, user, "-t hello/world -m 'hello from MQTT'")],
    ['kafka', kafka && `echo 'hello from Kafka' | ${kcatLine(kafka, user, '-t hello')}`],
  ] as const;
  return (
    <Card title="Send your first message" actions={ca && <CaDownload pem={ca} />}>
      <p class="muted">
        This hub has no records yet. Run one of these commands, or{' '}
        <a href={link('publish')}>publish from here</a>.
        {user !== undefined && (
          <>
            {user === 'USER'
              ? ' Replace USER and PASSWORD with those of an operator.'
              : ' Replace PASSWORD with yours.'}{' '}
            A device may use only its own topics: <a href={link('devices')}>its page</a> has a command for it.
          </>
        )}
      </p>
      {lines.map(
        ([protocol, line]) =>
          line && (
            <div key={protocol} class="command">
              <ProtocolBadge protocol={protocol} />
              <TextBlock>{line}</TextBlock>
            </div>
          ),
      )}
    </Card>
  );
}
