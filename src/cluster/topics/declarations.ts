// Applies the cluster's `[[topic]]` declarations on the controller. A topic that needs more nodes waits until they join.
import type { HubTopics } from '../../hub/topics/topics.ts';
import { SETTINGS_KEY } from '../metadata/cluster-records.ts';
import type { NodeContext } from '../metadata/context.ts';
import { Reconciler } from '../metadata/reconciler.ts';
import { cachedSettings } from '../metadata/settings.ts';

/** Request a run after each change to the metadata. */
export function declarationReconciler(context: NodeContext, topics: HubTopics): Reconciler {
  const { nodeId, metadata, view, log } = context;
  const currentInputs = () =>
    [metadata.cached(SETTINGS_KEY)?.revision, view.nodes.size, view.controller?.revision].join();
  let appliedInputs = '';
  return new Reconciler(context, 'declare topics', async () => {
    const inputs = currentInputs();
    if (view.controller?.nodeId !== nodeId || inputs === appliedInputs) return;
    for (const declared of cachedSettings(metadata)?.declaredTopics ?? []) {
      if (inputs !== currentInputs()) return;
      const failure = await topics.declare(declared, false);
      if (failure === undefined) continue;
      if (['unknown-outcome', 'storage', 'conflict', 'exists'].includes(failure.error))
        throw new Error(failure.message);
      log.warn('declared-topic-pending', { topic: declared.name, reason: failure.message });
    }
    appliedInputs = inputs;
  });
}
