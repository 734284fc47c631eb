import { signIn, type User } from "@martinelli/client/login";

declare global {
  interface Window {
    signedIn?: User;
    /** Returns whom a grain takes the user for. */
    askGrain(): Promise<unknown>;
  }
}

try {
  const user = await signIn({ signOutWithToken: location.hash === "#hint", eraseOnSignOut: location.hash === "#erase" });
  window.askGrain = async () => {
    const headers = { Authorization: `Bearer ${await user.token()}` };
    return (await fetch("/api/grains/desks.Desk/front/Caller", { method: "POST", headers, body: "{}" })).json() as unknown;
  };
  window.signedIn = user;
  document.body.textContent = user.name;
} catch (error) {
  document.body.textContent = String(error);
}
