import { useEffect } from 'preact/hooks';
import { path } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import { link, navigate } from '../state/route.ts';
import { Card, PageHeader } from '../ui/layout.tsx';
import { Loaded, Loading } from '../ui/states.tsx';
import { TextBlock } from '../ui/text-block.tsx';
import { type Schema, type SubjectVersion, schemaText, topicOf } from './registry.ts';

/** Opens a version that has this schema, preferably of the topic's subjects. Without one, it shows only the text. */
export function SchemaById({ id, topic }: { id: string; topic: string | undefined }) {
  const { data: uses, error } = useApi<SubjectVersion[]>(path`/schemas/ids/${id}/versions`, 0);
  const use = uses?.find(({ subject }) => topicOf(subject) === topic) ?? uses?.[0];
  useEffect(() => {
    if (use) navigate(link('schemas', { subject: use.subject, version: use.version }), 'replaceState');
  }, [use]);
  return (
    <>
      <PageHeader title={`Schema ${id}`} note={<a href={link('schemas')}>← All subjects</a>} />
      {error || uses?.length === 0 ? <Definition id={id} /> : <Loading />}
    </>
  );
}

function Definition({ id }: { id: string }) {
  return (
    <Loaded resource={useApi<Schema>(path`/schemas/ids/${id}`, 0)}>
      {(schema) => (
        <Card title="Definition">
          <div class="notice">This schema is in no current subject that you may read.</div>
          <TextBlock>{schemaText(schema)}</TextBlock>
        </Card>
      )}
    </Loaded>
  );
}
