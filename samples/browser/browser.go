// Package browser drives a headless Chromium, for samples and tests.
//
// [Start] runs a browser on a profile, and [Browser.Open] returns a [Page]. [BuildTests] compiles tests to WebAssembly, and
// [Handler] serves it. Tests begin with [Need], and [RunTests] runs a package's own tests in the browser.
//
// It speaks the DevTools protocol over a pair of pipes. So it opens no port, and the browser ends with the program
// that started it. It needs a Unix system.
package browser

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"
)

// PathVariable is the environment variable that names Chromium's executable.
const PathVariable = "MARTINELLI_CHROMIUM"

var (
	// ErrNotFound means that Chromium was not found.
	ErrNotFound = errors.New("there is no Chromium on PATH: install it, or set " + PathVariable + " to its executable")
	// ErrGone means that the browser has exited.
	ErrGone = errors.New("the browser has ended: start it again")
)

// Find returns the path of Chromium, or [ErrNotFound].
func Find() (string, error) {
	names := []string{"chromium", "chromium-browser", "google-chrome"}
	if name := os.Getenv(PathVariable); name != "" {
		names = []string{name}
	}

	for _, name := range names {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}

	return "", ErrNotFound
}

// Config says how to start a browser.
type Config struct {
	// Profile is the directory in which the browser stores its data. It is created if it is missing.
	Profile string
	// Flags are added to the command line.
	Flags []string
}

// flags keep the browser on this machine: it fetches nothing by itself, resolves no name but localhost, and sends no multicast.
// WebRTC does not obfuscate local addresses, and may use the loopback interface.
var flags = []string{
	"--headless", "--disable-gpu", "--remote-debugging-pipe", "--no-first-run", "--no-default-browser-check", "--window-size=1280,900",
	"--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-quic", "--no-pings",
	"--disable-default-apps", "--disable-extensions", "--disable-component-extensions-with-background-pages",
	"--disable-breakpad", "--disable-domain-reliability", "--no-proxy-server",
	"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.1, EXCLUDE ::1",
	"--disable-features=WebRtcHideLocalIpsWithMdns,MediaRouter,DialMediaRouteProvider," +
		"OptimizationHints,Translate,NetworkTimeServiceQuerying,AutofillServerCommunication",
	"--allow-loopback-in-peer-connection", "--use-fake-device-for-media-stream",
	"--disable-background-timer-throttling", "--disable-renderer-backgrounding", "--disable-backgrounding-occluded-windows",
	"--allow-pre-commit-input", // otherwise a busy browser drops keystrokes that arrive before a new page is first drawn
	"--disable-dev-shm-usage", "--password-store=basic", "--use-mock-keychain",
}

// A Browser is a running Chromium. Any goroutine may use it and its pages, but not concurrently with Restart.
type Browser struct {
	config  Config
	process *os.Process
	exited  chan struct{}
	tools   *devtools
}

// Start starts a browser. Call Close or Kill when it is no longer needed.
func Start(ctx context.Context, config Config) (*Browser, error) {
	if config.Profile == "" {
		return nil, errors.New("browser: Config.Profile is empty: give a directory")
	}

	b := &Browser{config: config}
	if err := b.start(ctx); err != nil {
		return nil, err
	}

	return b, nil
}

func (b *Browser) start(ctx context.Context) error {
	path, err := Find()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(b.config.Profile, 0o700); err != nil {
		return err
	}

	log, err := os.Create(filepath.Join(b.config.Profile, "chromium.log"))
	if err != nil {
		return err
	}
	defer log.Close()

	commands, toBrowser, err := os.Pipe()
	if err != nil {
		return err
	}

	fromBrowser, replies, err := os.Pipe()
	if err != nil {
		return errors.Join(err, commands.Close(), toBrowser.Close())
	}

	cmd := exec.Command(path, append([]string{"--user-data-dir=" + b.config.Profile}, flags...)...)
	if os.Geteuid() == 0 { // Chromium does not start as root with its sandbox
		cmd.Args = append(cmd.Args, "--no-sandbox")
	}

	cmd.Args = append(append(cmd.Args, b.config.Flags...), "about:blank")
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.ExtraFiles = []*os.File{commands, replies}
	err = startGroup(cmd)
	_ = commands.Close()
	_ = replies.Close()

	if err != nil {
		return errors.Join(fmt.Errorf("start %s: %w", path, err), toBrowser.Close(), fromBrowser.Close())
	}

	exited := make(chan struct{})
	b.process, b.exited, b.tools = cmd.Process, exited, newDevtools(fromBrowser, toBrowser)

	go func() {
		defer close(exited)
		_ = cmd.Wait()
		killGroup(cmd.Process) // otherwise its helper processes would keep writing to the profile
	}()

	// Only pages that may use the microphone see the loopback interface in WebRTC. The microphone is a fake.
	if err := b.Call(ctx, "Browser.grantPermissions", map[string]any{"permissions": []string{"audioCapture"}}, nil); err != nil {
		b.Kill()
		logged, _ := os.ReadFile(log.Name())
		return fmt.Errorf("start %s: %w\n%s", path, err, logged)
	}

	return nil
}

// Call sends a command of the DevTools protocol to the browser. Both params and result may be nil.
func (b *Browser) Call(ctx context.Context, method string, params map[string]any, result any) error {
	return b.tools.call(ctx, "", method, params, result)
}

// Kill kills the browser and all its processes with SIGKILL.
func (b *Browser) Kill() {
	select {
	case <-b.exited:
	default:
		killGroup(b.process)
		<-b.exited
	}

	b.tools.close()
}

// Restart kills the browser if it runs, and starts it again on the same profile. Its earlier pages are gone.
func (b *Browser) Restart(ctx context.Context) error {
	b.Kill()
	return b.start(ctx)
}

// Close asks the browser to exit, and kills it if that takes more than five seconds.
func (b *Browser) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()

	_ = b.Call(ctx, "Browser.close", nil, nil) // the browser may exit before it replies
	select {
	case <-b.exited:
	case <-ctx.Done():
	}

	b.Kill()
}
