//go:build martinelli_page

package wire

// siloLogger replaces *slog.Logger in programs for browsers, which have the build tag martinelli_page. It avoids importing package
// slog, whose handlers and JSON encoder are linked into every program that imports it.
type siloLogger interface {
	Debug(message string, attributes ...any)
	Info(message string, attributes ...any)
	Warn(message string, attributes ...any)
	Error(message string, attributes ...any)
}
