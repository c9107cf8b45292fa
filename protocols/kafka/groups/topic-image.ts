// A versioned view of the hub's topics, for consumer group assignment.

import type { Hub, TopicView } from '../../port/index.ts';
import type { TopicImage, TopicInfo } from './consumer/transition.ts';

export class HubTopics implements TopicImage {
  readonly #hub: Hub;
  readonly #stopWatching: () => void;
  #version = 1;

  /** @param onChange called after the version has changed. */
  constructor(hub: Hub, onChange: (topic: TopicView) => void) {
    this.#hub = hub;
    this.#stopWatching = hub.topics.onChange(({ topic }) => {
      this.#version++;
      onChange(topic);
    });
  }

  get version(): number {
    return this.#version;
  }

  byName(name: string): TopicInfo | undefined {
    return toTopicInfo(this.#hub.topics.get(name));
  }

  byId(topicId: string): TopicInfo | undefined {
    return toTopicInfo(this.#hub.topics.getById(topicId));
  }

  close(): void {
    this.#stopWatching();
  }
}

function toTopicInfo(view: TopicView | undefined): TopicInfo | undefined {
  return view && { name: view.name, topicId: view.topicId, partitions: view.partitions.length };
}
