import type { ComponentChildren } from 'preact';

/** Preformatted text that can be scrolled with the keyboard. */
export function TextBlock(props: { class?: string; children: ComponentChildren }) {
  // biome-ignore lint/a11y/noNoninteractiveTabindex: Safari does not focus a scrollable element by itself.
  return <pre tabIndex={0} {...props} />;
}
