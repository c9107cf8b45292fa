// Empty, loading and error states.
import type { ComponentChildren } from 'preact';
import { reloadAll } from '../api/client.ts';
import type { Resource } from '../api/hooks.ts';
import { Button } from './controls.tsx';
import { toSentence } from './errors.ts';

export function Empty({ title, children }: { title: string; children?: ComponentChildren }) {
  return (
    <div class="empty">
      <strong>{title}</strong>
      {children && <p>{children}</p>}
    </div>
  );
}

export function Loading() {
  return <div class="loading" role="status" aria-label="Loading" />;
}

export function Failure({ error, onRetry }: { error: Error; onRetry?: () => void }) {
  return (
    <div class="notice bad" role="alert">
      <p>{toSentence(error.message)}</p>
      {onRetry && <Button onClick={onRetry}>Retry</Button>}
    </div>
  );
}

export function Loaded<T>({
  resource,
  children,
}: {
  resource: Resource<T>;
  children(data: T): ComponentChildren;
}) {
  if (resource.error) return <Failure error={resource.error} onRetry={reloadAll} />;
  return resource.data === undefined ? <Loading /> : children(resource.data);
}
