// Package app is the whole main function of a server. [Main] runs a silo with its page, its API, a login and scheduled backups,
// and takes the settings from the environment. docs/server.md puts such a program on a machine.
//
// The program has these commands:
//
//	app              serves until SIGINT or SIGTERM
//	app backup       has the running server backed up into BACKUPS, and prints the new directory
//	app verify DIR   reads a whole backup
//	app restore DIR  makes DATA from a backup, if it is missing or empty
//	app help         lists the settings
//
// It serves these paths at the address HTTP:
//
//	/api/    silo.Silo.API, if Config.Serve names something
//	/edge    silo.Silo.Edges, with OIDC_ISSUER. Devices cannot begin atomic blocks
//	/login/  what the page asks of package login, with OIDC_ISSUER
//	/        Config.Page
//
// With REGION, the linked regions of REGIONS reach silo.Silo.RegionHandler at /.martinelli/region.
//
// GET /.martinelli/readyz is always there, for a load balancer. Its status is 200 while the silo serves, and else 503.
//
// With OIDC_ISSUER, callers sign in there. A program without a page may set API_TOKEN instead. Callers then send that as
// "Authorization: Bearer …", and have the principal "token:api".
//
// For other choices, write a main on silo.Serve: see docs/deploy.md.
package app

// For maintainers.
//
// Main picks the command (app.go), and merges the environment into the Config (settings.go). To serve, it checks and builds
// the HTTP handlers (site.go), makes a secret if the silo has no other protection (secret.go), adds the schedule of backups as
// a service of the silo (backup.go, internal/backups), and calls silo.Serve.
//
// # Terms
//
//   - A variable, in this package, is a variable of the environment.
//   - The page is the application's web front end, as static files (internal/page).
//   - The site is all that the server answers at the address HTTP.
