package browser

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/martinelli-go/martinelli/codegen/wasm"
)

// BuildTests is [wasm.Build] for the tests of a package. It keeps the usual flags, so that it shares the build cache with go vet.
func BuildTests(ctx context.Context, pkg, dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}

	file := filepath.Join(dir, wasm.Program)
	cmd := exec.CommandContext(ctx, "go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-o", file, pkg)
	cmd.Env = append(os.Environ(), "GOOS=js", "GOARCH=wasm")

	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("compile %s for browsers: %w\n%s", pkg, err, output)
	}

	module, err := os.ReadFile(file)
	if err == nil {
		module, err = wasm.Optimize(module)
	}

	if err != nil {
		return err
	}

	return errors.Join(os.WriteFile(file, module, 0o644), wasm.WriteLoader(ctx, dir))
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

// Handler serves a directory that [wasm.Build] wrote to. Unless the directory has an index.html, "/" is a page that runs the
// program. The program's arguments are the query's values of "arg". The global promise "exited" gives its exit code.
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
