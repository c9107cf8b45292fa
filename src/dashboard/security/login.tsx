import { loadSession, query, session, sessionEnd, signOut } from '../api/client.ts';
import { link, navigate, useScreen } from '../state/route.ts';
import { useStore } from '../state/store.ts';
import { Input, Segmented, useFields } from '../ui/controls.tsx';
import { Form } from '../ui/form.tsx';
import { Badge, Card } from '../ui/layout.tsx';

const METHODS: Record<string, string> = { password: 'Password', token: 'Token' };

/** Replaces the screen without changing the URL, so the user returns to it after signing in. */
export function Login() {
  const [{ method, user, password, token }, bind] = useFields({
    method: 'password',
    user: '',
    password: '',
    token: '',
  });
  const screen = useScreen();
  async function signIn() {
    await query('POST', 'auth/login', method === 'token' ? { token } : { user, password });
    await loadSession();
    if (session.value?.user === null)
      throw new Error('The browser did not keep the session cookie. Allow cookies for this site.');
    if (screen === 'login') navigate(link('overview'), 'replaceState');
  }
  return (
    <main class="login">
      <h1 class="brand">
        <img src="assets/icon.svg" alt="" />
        Polylog
      </h1>
      <SessionEnd />
      <Card title="Sign in" actions={<Segmented label="Method" options={METHODS} {...bind('method')} />}>
        <Form submit="Sign in" onSubmit={signIn}>
          {method === 'token' ? (
            <Input label="API token or JWT" type="password" required {...bind('token')} />
          ) : (
            <>
              <Input label="User" autocomplete="username" required {...bind('user')} />
              <Input
                label="Password"
                type="password"
                autocomplete="current-password"
                required
                {...bind('password')}
              />
            </>
          )}
        </Form>
      </Card>
    </main>
  );
}

export function SessionEnd() {
  const reason = useStore(sessionEnd);
  if (reason === undefined) return null;
  return (
    <p class="notice warning" role="alert">
      {reason} Sign in to return to your page.
    </p>
  );
}

export function Account() {
  const current = useStore(session);
  if (!current?.security) return null;
  if (current.user === null)
    return (
      <a class="button quiet" href={link('login')}>
        Sign in
      </a>
    );
  // Only a cookie session, which has a CSRF token, can end. A client certificate is sent with every request.
  return (
    <>
      <p class="account optional">
        {current.user} <Badge>{current.role ?? 'no role'}</Badge>
      </p>
      {current.csrfToken && <Form inline kind="quiet" submit="Sign out" onSubmit={signOut} />}
    </>
  );
}
