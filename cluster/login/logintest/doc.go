// Package logintest is an OpenID Connect provider for tests and development. Its form takes any name and any roles, and
// asks for no password, so never expose it to others. It redirects browsers only to pages on this machine.
//
// By default it follows the standard. [Config.Imitate] makes it behave as the documentation of a [Vendor], and public
// bug reports about it, describe.
//
// Tests take tokens from [Provider.Token]. With [Provider.Client] they need no port, so they run under testing/synctest.
package logintest
