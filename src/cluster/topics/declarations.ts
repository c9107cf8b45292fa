// Applies the cluster's `[[topic]]` declarations on the controller. A topic that needs more nodes waits until they join.

import type { TopicError } from '../../../protocols/port/index.ts';
import { missingEventTopics } from '../../hub/topics/event-topics.ts';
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
  const onFailure = (topic: string, { error, message }: TopicError): void => {
    if (['unknown-outcome', 'storage', 'conflict', 'exists'].includes(error)) throw new Error(message);
    log.warn('declared-topic-pending', { topic, reason: message });
  };
  return new Reconciler(context, 'declare topics', async () => {
    const inputs = currentInputs();
    if (view.controller?.nodeId !== nodeId || inputs === appliedInputs) return;
    const settings = cachedSettings(metadata);
    if (settings === undefined) return;
    for (const declared of settings.declaredTopics) {
      if (inputs !== currentInputs()) return;
      const failure = await topics.declare(declared, false);
      if (failure !== undefined) onFailure(declared.name, failure);
    }
    for (const request of missingEventTopics(topics, settings.topics)) {
      if (inputs !== currentInputs()) return;
      // A pending declaration has the topic's settings.
      if (settings.declaredTopics.some(({ name }) => name === request.name)) continue;
      const created = await topics.create(request);
      if ('error' in created) onFailure(request.name, created);
    }
    appliedInputs = inputs;
  });
}
