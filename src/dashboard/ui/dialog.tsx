// Modal dialogs. The native element traps focus, closes on Escape and restores focus.
import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { reloadAll } from '../api/client.ts';
import { useRole } from '../api/hooks.ts';
import { Button, type ButtonKind } from './controls.tsx';

interface DialogProps {
  title: string;
  /** A wide dialog shows details, and has its own Close button. */
  wide?: boolean;
  onClose(): void;
  children: ComponentChildren;
}

export function Dialog({ title, wide, onClose, children }: DialogProps) {
  const element = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const dialog = element.current!;
    dialog.showModal();
    return () => dialog.close();
  }, []);
  return (
    <dialog ref={element} class={wide ? 'wide' : ''} aria-label={title} onCancel={onClose}>
      <header>
        <h2>{title}</h2>
        {wide && <Button onClick={onClose}>Close</Button>}
      </header>
      <div class="stack">{children}</div>
    </dialog>
  );
}

export interface ActionProps {
  label: string;
  title?: string;
  kind?: ButtonKind;
}

/** A button that opens a dialog for a change. It is hidden from viewers. Closing the dialog reloads the screen. */
export function Action({
  label,
  title = label,
  kind,
  children,
}: ActionProps & { children(close: () => void): ComponentChildren }) {
  const [isOpen, setOpen] = useState(false);
  if (!useRole('operator')) return null;
  const close = () => {
    setOpen(false);
    reloadAll();
  };
  return (
    <>
      <Button kind={kind} onClick={() => setOpen(true)}>
        {label}
      </Button>
      {isOpen && (
        <Dialog title={title} onClose={close}>
          {children(close)}
        </Dialog>
      )}
    </>
  );
}
