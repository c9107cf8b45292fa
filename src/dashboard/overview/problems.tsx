import type { Problem } from '../../admin/monitoring/checks/problem.ts';

export function Problems({ items }: { items: readonly Problem[] }) {
  if (items.length === 0) return null;
  return (
    <ul class="problems" aria-label="Problems">
      {items.map(({ severity, message, link, nodeId }, index) => (
        <li key={index} class={severity === 'error' ? 'notice bad' : 'notice warning'}>
          <p class="sentence">
            {nodeId !== undefined && `Node ${nodeId}: `}
            {message}
          </p>
          <a href={`./${link}`}>Details</a>
        </li>
      ))}
    </ul>
  );
}
