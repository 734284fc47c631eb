// Package web measures Silo.API and the TypeScript client. It starts its own silos, on loopback.
//
// The silos are child processes that run the application of integration/internal/web. Some parts run Node.js, or a browser.
// A bar is a measured figure with the limit that it must meet: see package report.
package web
