import { path } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import { formatCount } from '../format/numbers.ts';
import { link, setParams, useParams } from '../state/route.ts';
import { Select } from '../ui/controls.tsx';
import { Card, Facts, PageHeader, Stat } from '../ui/layout.tsx';
import { Loaded } from '../ui/states.tsx';
import { Table } from '../ui/table.tsx';
import { TextBlock } from '../ui/text-block.tsx';
import { DeleteVersion } from './delete-version.tsx';
import { Differences } from './differences.tsx';
import { RegisterSchema } from './register.tsx';
import { type RegisteredVersion, schemaText, TYPE_NAMES, topicOf, versionUrl } from './registry.ts';
import { ValidatedTopics } from './validated-topics.tsx';

export function SubjectDetail({ subject }: { subject: string }) {
  const versions = useApi<number[]>(path`/subjects/${subject}/versions`);
  const latest = useApi<RegisteredVersion>(versionUrl(subject, 'latest')).data;
  const topic = topicOf(subject);
  return (
    <>
      <PageHeader title={subject} note={<a href={link('schemas')}>← All subjects</a>}>
        {latest && <RegisterSchema base={latest} />}
        {topic && !versions.error && (
          <a class="button primary" href={link('records', { topic })}>
            Browse records
          </a>
        )}
      </PageHeader>
      <Loaded resource={versions}>{(data) => <Version subject={subject} versions={data} />}</Loaded>
      <ValidatedTopics subject={subject} />
    </>
  );
}

function Version({ subject, versions }: { subject: string; versions: number[] }) {
  const { version = String(versions.at(-1)), compare = '' } = useParams<'version' | 'compare'>();
  const { data, error } = useApi<RegisteredVersion>(versionUrl(subject, version), 0);
  const config = useApi<{ compatibilityLevel: string }>(path`/config/${subject}?defaultToGlobal=true`);
  const options = Object.fromEntries(versions.map((number) => [number, `Version ${number}`]));
  const { [version]: _, ...others } = options;
  const base = compare in others ? compare : '';
  return (
    <>
      <div class="stats">
        <Stat label="Type" value={data ? TYPE_NAMES[data.schemaType ?? 'AVRO'] : '–'} />
        <Stat label="Versions" value={formatCount(versions.length)} />
        <Stat label="Schema ID" value={String(data?.id ?? '–')} />
        <Stat label="Compatibility" value={levelName(config.data?.compatibilityLevel)} />
      </div>
      <Card
        title={base ? `Changes from version ${base} to ${version}` : 'Definition'}
        actions={
          <>
            <Select
              label="Show"
              options={options}
              value={version}
              onChange={(value) => setParams({ version: value })}
            />
            {versions.length > 1 && (
              <Select
                label="Compare with"
                options={{ ...others, '': 'Nothing' }}
                value={base}
                onChange={(value) => setParams({ version, compare: value })}
              />
            )}
            {data && <DeleteVersion subject={subject} version={data.version} />}
          </>
        }
      >
        <Loaded resource={{ data, error }}>
          {(schema) =>
            base ? (
              <Differences baseUrl={versionUrl(subject, base)} schema={schema} />
            ) : (
              <TextBlock>{schemaText(schema)}</TextBlock>
            )
          }
        </Loaded>
      </Card>
      {data && <References schema={data} />}
    </>
  );
}

/** Turns BACKWARD_TRANSITIVE into "Backward transitive", which can wrap. */
function levelName(level = '–'): string {
  return level[0] + level.slice(1).toLowerCase().replace('_', ' ');
}

function References({ schema }: { schema: RegisteredVersion }) {
  const referrers = useApi<number[]>(`${versionUrl(schema.subject, schema.version)}/referencedby`).data;
  const links = referrers?.map((id) => (
    <span key={id}>
      <a href={link('schemas', { id })}>Schema {id}</a>{' '}
    </span>
  ));
  return (
    <Card title="References">
      <Table
        rows={schema.references ?? []}
        empty={<small>This version refers to no other schema.</small>}
        columns={[
          { title: 'Name', class: 'mono', cell: ({ name }) => name },
          {
            title: 'Subject',
            class: 'fill',
            cell: ({ subject, version }) => (
              <a class="row-link" href={link('schemas', { subject, version })}>
                {subject}
              </a>
            ),
          },
          { title: 'Version', class: 'number', cell: ({ version }) => version },
        ]}
      />
      {links?.length ? <Facts rows={[['Referenced by', links]]} /> : null}
    </Card>
  );
}
