import { Fragment } from 'preact';
import { useState } from 'preact/hooks';
import { Account } from '../security/login.tsx';
import { link } from '../state/route.ts';
import { useStore } from '../state/store.ts';
import { theme, toggleTheme } from '../state/theme.ts';
import { Button } from '../ui/controls.tsx';
import { useScreens } from './screens.ts';

export function Sidebar({ current }: { current: string }) {
  const items = useScreens().map((screen): Item => ({ ...screen, href: link(screen.id) }));
  items.push({ id: 'docs', group: 'Setup', title: 'API', icon: 'm8 7-5 5 5 5m8-10 5 5-5 5', href: 'docs' });
  const isDark = useStore(theme) === 'dark';
  const [isOpen, setOpen] = useState(false);
  return (
    <aside class="sidebar">
      <a class="brand" href={link('overview')}>
        <img src="assets/icon.svg" alt="" />
        Polylog
      </a>
      <button type="button" class="fold" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        Menu
      </button>
      <nav aria-label="Main">
        {items.map(({ id, group, title, icon, href }, index) => (
          <Fragment key={id}>
            {group !== (items[index - 1]?.group ?? '') && <small>{group}</small>}
            <a href={href} aria-current={id === current} onClick={() => setOpen(false)}>
              <svg viewBox="0 0 24 24" aria-hidden="true">
                <path d={icon} />
              </svg>
              {title}
            </a>
          </Fragment>
        ))}
      </nav>
      <footer>
        <Account />
        <Button kind="quiet" onClick={toggleTheme}>
          {isDark ? 'Light theme' : 'Dark theme'}
        </Button>
      </footer>
    </aside>
  );
}

type Item = Record<'id' | 'group' | 'title' | 'icon' | 'href', string>;
