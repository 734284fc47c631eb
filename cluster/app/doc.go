// Package app provides the entire main function of a server. [Main] runs a silo with its web front end, its API, login and
// scheduled backups, and reads its settings from environment variables. docs/server.md explains how to deploy such a
// program.
//
// The program has these commands:
//
//	app                        serves until SIGINT or SIGTERM
//	app status [--json]        shows the health of the running server, and exits with 1 unless everything works
//	app erase PRINCIPAL|EMAIL  shows whose account that is
//	app erase PRINCIPAL --yes  deletes that account, and waits for its erasure: see silo.Accounts
//	app revoke PRINCIPAL       ends that user's sessions, and their sign-ins to the dashboard: see silo.Silo.Revoke
//	app backup                 backs up the running server into BACKUPS, and prints the new directory
//	app verify DIR             reads a whole backup
//	app restore DIR            restores DATA from a backup, if it is missing or empty
//	app help                   lists the settings
//
// It serves these paths at the address in the setting HTTP:
//
//	/api/    silo.Silo.API, if Config.Serve or Config.Packages names at least one kind
//	/edge    silo.Silo.Edges, with OIDC_ISSUER. Devices cannot begin transactions
//	/login/  the front end's requests to package login, with OIDC_ISSUER
//	/        Config.Page
//
// With LIVE_STAFF_HOST, all requests for that host name go to silo.Silo.StaffHandler instead, where staff sign in to the dashboard.
//
// With REGION, the linked regions of REGIONS reach silo.Silo.RegionHandler at /.martinelli/region.
//
// GET /.martinelli/readyz is a readiness check for load balancers, and is always available. It returns 200 while the
// silo is serving, and 503 otherwise.
//
// If OIDC_ISSUER is set, callers sign in with that OpenID Connect provider. A program without a front end may set API_TOKEN
// instead. Callers then send that as "Authorization: Bearer …", and have the principal "token:api".
//
// For any other setup, write your own main function with silo.Serve: see docs/deploy.md.
package app

// For maintainers.
//
// Main picks the command (app.go), and merges the environment into the Config (settings.go). To serve, it checks and builds the
// HTTP handlers (site.go), generates a secret if the silo has no other protection (secret.go), adds the schedule of backups as a
// service of the silo (backup.go, internal/backups), and calls silo.Serve.
//
// # Terms
//
//   - A variable, in this package, is an environment variable.
//   - The front end is the static files of the web application: Config.Page, which internal/page serves.
//   - The site is everything that the server serves at the address in the setting HTTP.
//   - The dashboard (package live) shows the cluster in a browser. The settings LIVE_* configure it.
//   - Staff are the people who may sign in to the dashboard at LIVE_STAFF_HOST.
