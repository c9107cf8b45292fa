// Renders the hub's OpenAPI document, at /docs.
import { useState } from 'preact/hooks';
import { API_ROOT } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import { Card, Facts, PageHeader } from '../ui/layout.tsx';
import { Empty, Loaded } from '../ui/states.tsx';
import { type Operation, OperationView } from './operation.tsx';
import { Prose, type Schema, Schemas } from './schema.tsx';

interface OpenApi {
  info: { description: string };
  tags: { name: string; description: string }[];
  'x-roles': Record<string, string>;
  paths: Record<string, Record<string, Operation>>;
  components: { schemas: Record<string, Schema> };
}

export function ApiReference() {
  const resource = useApi<OpenApi>('openapi.json', 0);
  const [search, setSearch] = useState('');
  return (
    <>
      <PageHeader title="API reference" note="Everything in the dashboard is available through these routes.">
        <input
          type="search"
          aria-label="Search"
          placeholder="Search"
          value={search}
          onInput={(event) => setSearch(event.currentTarget.value)}
        />
        <a class="button" href={`${API_ROOT}openapi.json`}>
          OpenAPI document
        </a>
      </PageHeader>
      <Loaded resource={resource}>{(api) => <Routes api={api} search={search.toLowerCase()} />}</Loaded>
    </>
  );
}

function Routes({ api, search }: { api: OpenApi; search: string }) {
  const routes = Object.entries(api.paths)
    .flatMap(([path, methods]) =>
      Object.entries(methods).map(([method, operation]) => ({ path, method, operation })),
    )
    .filter(({ method, path, operation }) => {
      const text = `${method} ${path} ${operation.summary} ${operation.operationId}`.toLowerCase();
      return search.split(/\s+/).every((word) => text.includes(word));
    });
  if (routes.length === 0) return <Empty title="No matching routes" />;
  return (
    <Schemas.Provider value={api.components.schemas}>
      {search === '' && (
        <Card>
          {api.info.description.split('\n\n').map((text) => (
            <Prose key={text} text={text} />
          ))}
        </Card>
      )}
      {search === '' && (
        <Card title="Roles">
          <p class="muted">
            Each route names the least role that may call it. A role includes those above it in this list.
          </p>
          <Facts rows={Object.entries(api['x-roles'])} />
        </Card>
      )}
      {api.tags.map(({ name, description }) => {
        const tagged = routes.filter(({ operation }) => operation.tags.includes(name));
        return (
          tagged.length > 0 && (
            <Card key={name} title={description.replace(/\.$/, '')}>
              <div>
                {tagged.map((route) => (
                  <OperationView key={route.method + route.path} {...route} roles={api['x-roles']} />
                ))}
              </div>
            </Card>
          )
        );
      })}
    </Schemas.Provider>
  );
}
