import { useApi } from '../api/hooks.ts';
import { link, useParams } from '../state/route.ts';
import { Card, PageHeader } from '../ui/layout.tsx';
import { SearchBox } from '../ui/paged-table.tsx';
import { Empty, Loaded } from '../ui/states.tsx';
import { Table } from '../ui/table.tsx';
import { RegisterSchema } from './register.tsx';
import { topicOf } from './registry.ts';
import { SchemaById } from './schema-by-id.tsx';
import { SubjectDetail } from './subject-detail.tsx';

export function Schemas() {
  const { subject, id, topic } = useParams<'subject' | 'id' | 'topic'>();
  if (subject) return <SubjectDetail key={subject} subject={subject} />;
  return id ? <SchemaById key={id} id={id} topic={topic} /> : <SubjectList topic={topic} />;
}

function SubjectList({ topic }: { topic: string | undefined }) {
  const { search = '' } = useParams<'search'>();
  const subjects = useApi<string[]>('/subjects');
  const isListed = (subject: string) =>
    (!topic || topicOf(subject) === topic) && subject.toLowerCase().includes(search.toLowerCase());
  const empty = search ? (
    <Empty title="No matches">No name contains “{search}”.</Empty>
  ) : (
    <Empty title="No schemas yet">
      Register {topic ? `${topic}-value` : 'one'} here, or set a serializer's <code>schema.registry.url</code>{' '}
      to this address.
    </Empty>
  );
  return (
    <>
      <PageHeader
        title="Schemas"
        note={
          topic ? <a href={link('schemas')}>← All subjects</a> : 'Avro, JSON Schema and Protobuf, by subject.'
        }
      >
        <RegisterSchema subject={topic && `${topic}-value`} />
      </PageHeader>
      <Card title={topic ? `Subjects of ${topic}` : 'Subjects'} actions={<SearchBox />}>
        <Loaded resource={subjects}>
          {(names) => (
            <Table
              rows={names.filter(isListed)}
              empty={empty}
              columns={[
                {
                  title: 'Subject',
                  class: 'fill',
                  cell: (subject) => (
                    <a class="row-link" href={link('schemas', { subject })}>
                      {subject}
                    </a>
                  ),
                },
                { title: 'Topic', class: 'muted', cell: topicOf },
              ]}
            />
          )}
        </Loaded>
      </Card>
    </>
  );
}
