package browser

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Build compiles a main package for browsers, without paths and symbols. It writes main.wasm and Go's loader,
// wasm_exec.js, into dir. The package is named as for go build.
func Build(ctx context.Context, pkg, dir string) error {
	return compile(ctx, pkg, dir, "build", "-trimpath")
}

// BuildTests is [Build] for the tests of a package. It keeps paths, so that it shares the build cache with go vet.
func BuildTests(ctx context.Context, pkg, dir string) error {
	return compile(ctx, pkg, dir, "test", "-c", "-vet=off")
}

func compile(ctx context.Context, pkg, dir string, args ...string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "go", append(args, "-ldflags=-s -w", "-o", filepath.Join(dir, "main.wasm"), pkg)...)
	cmd.Env = append(os.Environ(), "GOOS=js", "GOARCH=wasm")
	if said, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("compile %s for browsers: %w\n%s", pkg, err, said)
	}
	root, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
	if err != nil {
		return fmt.Errorf("go env GOROOT: %w", err)
	}
	loader, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(root)), "lib", "wasm", "wasm_exec.js"))
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "wasm_exec.js"), loader, 0o644)
}

const runner = `<!doctype html>
<meta charset="utf-8">
<link rel="icon" href="data:,">
<script src="wasm_exec.js"></script>
<script>
globalThis.exited = new Promise((resolve, reject) => {
	const go = new Go();
	go.argv = ["main", ...new URLSearchParams(location.search).getAll("arg")];
	go.exit = resolve;
	addEventListener("error", e => reject(e.error)); // an exception that passes through Go leaves it stuck
	WebAssembly.instantiateStreaming(fetch("main.wasm"), go.importObject).then(r => go.run(r.instance)).catch(reject);
});
</script>
`

// Handler serves a directory that [Build] wrote to. Unless that has an index.html, "/" is a page that runs the program.
// The program's arguments are the query's values of "arg". The global promise "exited" gives its exit code.
func Handler(dir string) http.Handler {
	files := http.FileServer(http.Dir(dir))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := os.Stat(filepath.Join(dir, "index.html")); r.URL.Path != "/" || err == nil {
			files.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		_, _ = w.Write([]byte(runner))
	})
}
