// Presentational building blocks.
import type { ComponentChildren } from 'preact';
import type { Protocol } from '../api/types.ts';
import { link, useParams, useScreen } from '../state/route.ts';

export const PROTOCOL_NAMES = { kafka: 'Kafka', mqtt: 'MQTT', http: 'HTTP' };

interface Parent {
  children?: ComponentChildren;
}

export function PageHeader({ title, note, children }: Parent & { title: string; note: ComponentChildren }) {
  return (
    <header class="page-header">
      <div>
        <h1>{title}</h1>
        <p class="muted">{note}</p>
      </div>
      <div class="row">{children}</div>
    </header>
  );
}

export function Card({ title, actions, children }: Parent & { title?: string; actions?: ComponentChildren }) {
  return (
    <section class="card" aria-label={title}>
      {title && (
        <header>
          <h2>{title}</h2>
          <div class="row">{actions}</div>
        </header>
      )}
      {children}
    </section>
  );
}

export function Stat({ label, value, note }: { label: string; value: string; note?: string }) {
  return (
    <section class="card stat" aria-label={label}>
      <span class="muted">{label}</span>
      <strong>{value}</strong>
      {note && <small>{note}</small>}
    </section>
  );
}

export function Badge({
  tone,
  children,
}: Parent & { tone?: Protocol | 'good' | 'warning' | 'bad' | undefined }) {
  return <span class={`badge ${tone ?? ''}`}>{children}</span>;
}

export function ProtocolBadge({ protocol }: { protocol: Protocol }) {
  return <Badge tone={protocol}>{PROTOCOL_NAMES[protocol]}</Badge>;
}

/** A list of names and values. Rows with an undefined value are left out. */
export function Facts({ rows }: { rows: readonly (readonly [string, ComponentChildren])[] }) {
  return (
    <dl class="facts">
      {rows
        .filter(([, value]) => value !== undefined)
        .map(([name, value], index) => (
          <div key={index}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
    </dl>
  );
}

/** Shows the tab that the `tab` parameter names, or the first. */
export function Tabs({
  tabs,
}: {
  tabs: readonly { id: string; title: string; content: ComponentChildren }[];
}) {
  const screen = useScreen();
  const { tab } = useParams<'tab'>();
  const current = tabs.find(({ id }) => id === tab) ?? tabs[0];
  return (
    <>
      <nav class="tabs" aria-label="Sections">
        {tabs.map(({ id, title }) => (
          <a key={id} href={link(screen, { tab: id })} aria-current={id === current?.id}>
            {title}
          </a>
        ))}
      </nav>
      {current?.content}
    </>
  );
}
