package child

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	// StartWithin is how long a child may take to serve.
	StartWithin = 30 * time.Second
	// StopWithin is how long it may take to stop.
	StopWithin = 15 * time.Second
	// longestLine leaves room for the times of all calls of a round, in bytes.
	longestLine = 64 << 20
)

// Process is a second process: this program again, with other arguments. It ends when its standard input does,
// hence with this process at the latest. That does not hold for a tool: see [StartTool].
type Process struct {
	Ready  string // the line that it printed when it served
	role   string
	cmd    *exec.Cmd
	stdin  io.WriteCloser // nil for a tool
	log    *tail
	lines  chan string   // what it prints
	exited chan struct{} // closed when err is set
	err    error

	drained chan struct{} // closed when its output has been read to the end
}

// Spawn starts a child and returns when it has printed a line. The first arguments name its role.
func Spawn(ctx context.Context, args ...string) (*Process, error) {
	return SpawnCommand(ctx, nil, args...)
}

// SpawnProgram is [Spawn] for another program, such as an older build.
func SpawnProgram(ctx context.Context, exe string, args ...string) (*Process, error) {
	return SpawnCommand(ctx, []string{exe}, args...)
}

// SpawnCommand is [SpawnProgram] for a command of several words, which are no part of the role.
func SpawnCommand(ctx context.Context, command []string, args ...string) (*Process, error) {
	c, err := Start(Options{Command: command}, args...)
	if err != nil {
		return nil, err
	}

	c.Ready, err = c.Hear(ctx, StartWithin)
	if err != nil {
		c.Kill()
		return nil, fmt.Errorf("before it served: %w", err)
	}

	return c, nil
}

// Options say how a child starts.
type Options struct {
	Command []string   // default: this program
	Dir     string     // default: this process's working directory
	Env     []string   // entries of the form "key=value", added to this process's environment
	Log     io.Writer  // takes its standard error in place of [Process.Log]
	Files   []*os.File // it inherits them, from descriptor 3 on
	// Take gets each line that the child prints, from one goroutine. [Process.Hear] gets those that it does not take.
	Take func(line []byte) bool
}

// command returns a command with the program, directory, environment and files of o. The end of ctx kills it.
func (o Options) command(ctx context.Context, args []string) (*exec.Cmd, error) {
	if o.Command == nil {
		exe, err := os.Executable()
		if err != nil {
			return nil, err
		}
		o.Command = []string{exe}
	}

	cmd := exec.CommandContext(ctx, o.Command[0], slices.Concat(o.Command[1:], args)...)
	cmd.Dir = o.Dir
	cmd.Env = append(cmd.Environ(), o.Env...)
	cmd.ExtraFiles = o.Files

	return cmd, nil
}

// newProcess returns a child that has not started yet.
func newProcess(ctx context.Context, o Options, args []string) (*Process, error) {
	cmd, err := o.command(ctx, args)
	if err != nil {
		return nil, err
	}

	c := &Process{
		role:    strings.Join(args[:min(2, len(args))], " "),
		cmd:     cmd,
		log:     &tail{},
		lines:   make(chan string, 16), // more lines than any role prints
		exited:  make(chan struct{}),
		drained: make(chan struct{}),
	}

	cmd.Stderr = c.log
	if o.Log != nil {
		cmd.Stderr = o.Log
	}

	return c, nil
}

// Start starts a child, and does not wait for it to serve.
func Start(o Options, args ...string) (*Process, error) {
	c, err := newProcess(context.Background(), o, args)
	if err != nil {
		return nil, err
	}

	c.stdin, err = c.cmd.StdinPipe()
	if err != nil {
		return nil, err
	}

	stdout, err := c.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := c.cmd.Start(); err != nil {
		return nil, fmt.Errorf("start a process (%s): %w", c.role, err)
	}

	go func() {
		c.read(stdout, o.Take) // its end is that of the process
		c.wait()
	}()

	return c, nil
}

// read passes each line of the output to take, or else to [Process.Hear], until the output ends.
func (c *Process) read(output io.Reader, take func(line []byte) bool) {
	defer close(c.drained)

	lines := bufio.NewScanner(output)
	lines.Buffer(nil, longestLine)

	for lines.Scan() {
		if take == nil || !take(lines.Bytes()) {
			c.lines <- lines.Text()
		}
	}

	_, _ = io.Copy(io.Discard, output)
}

func (c *Process) wait() {
	c.err = c.cmd.Wait()
	close(c.exited)
}

func (c *Process) closeInput() {
	if c.stdin != nil {
		c.stdin.Close()
	}
}

// Tell writes a line to the child's standard input.
func (c *Process) Tell(line string) error {
	_, err := io.WriteString(c.stdin, line+"\n")
	return err
}

// Hear waits for the next line that the child prints.
func (c *Process) Hear(ctx context.Context, within time.Duration) (string, error) {
	limit := time.NewTimer(within)
	defer limit.Stop()

	select {
	case line := <-c.lines:
		return line, nil
	case <-c.exited:
		select {
		case line := <-c.lines: // its last words
			return line, nil
		default:
		}

		return "", fmt.Errorf("process %s ended: %v\n%s", c.role, c.err, c.log)
	case <-limit.C:
		return "", fmt.Errorf("process %s said nothing for %v\n%s", c.role, within, c.log)
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}

// Ask tells the child a line, and waits for its answer.
func (c *Process) Ask(ctx context.Context, line string, within time.Duration) (string, error) {
	_ = c.Tell(line) // it fails if the child has ended, and Hear says why
	return c.Hear(ctx, within)
}

// AskJSON is [Process.Ask] with a line of JSON each way.
func (c *Process) AskJSON(ctx context.Context, request, answer any, within time.Duration) error {
	b, err := json.Marshal(request)
	if err != nil {
		return err
	}

	line, err := c.Ask(ctx, string(b), within)
	if err != nil {
		return err
	}

	return json.Unmarshal([]byte(line), answer)
}

// Stop ends the child, by force if it takes too long.
func (c *Process) Stop() error {
	c.closeInput()
	limit := time.NewTimer(StopWithin)
	defer limit.Stop()

	select {
	case <-c.exited:
		if c.err != nil {
			return fmt.Errorf("process %s: %w\n%s", c.role, c.err, c.log)
		}
		return nil
	case <-limit.C:
		_ = c.cmd.Process.Kill() // it has ended meanwhile, or does now
		<-c.exited
		return fmt.Errorf("process %s did not stop within %v and was killed\n%s", c.role, StopWithin, c.log)
	}
}

// Kill ends the child as kill -9 does.
func (c *Process) Kill() {
	_ = c.cmd.Process.Kill() // it may have ended
	<-c.exited
	c.closeInput()
}

// Signal sends the child a signal.
func (c *Process) Signal(sig os.Signal) error { return c.cmd.Process.Signal(sig) }

// Pid is the child's number in the system.
func (c *Process) Pid() int { return c.cmd.Process.Pid }

// Err is how the child has ended: nil for status 0. Call it only when [Process.Exited] is closed.
func (c *Process) Err() error { return c.err }

// Exited is closed when the child has ended.
func (c *Process) Exited() <-chan struct{} { return c.exited }

// Drained is closed when the child and its descendants have closed their output, and [Options.Take] has had its last line.
func (c *Process) Drained() <-chan struct{} { return c.drained }

// Log is what the child has written to its standard error, or the last 256 KiB of that.
func (c *Process) Log() string { return c.log.last(keptSize) }

// CPU is the processor time that the child has used. Not every system tells.
func (c *Process) CPU() (time.Duration, bool) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", c.Pid()))
	if err != nil {
		return 0, false
	}

	// Behind the name, which may hold anything and ends with the last parenthesis, fields 12 and 13 are
	// the ticks in user and system mode (proc(5)); a tick is 10 ms on every Linux that Go runs on.
	fields := strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
	if len(fields) < 13 {
		return 0, false
	}

	user, err1 := strconv.ParseInt(fields[11], 10, 64)
	system, err2 := strconv.ParseInt(fields[12], 10, 64)
	return time.Duration(user+system) * 10 * time.Millisecond, err1 == nil && err2 == nil
}

// Switches is how often the system has taken a thread of the child off a processor. Not every system tells.
func (c *Process) Switches() (n int64, ok bool) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", c.Pid())) // the pattern is valid
	for _, thread := range threads {
		b, _ := os.ReadFile(thread)                  // it may have ended
		for line := range strings.Lines(string(b)) { // "voluntary_ctxt_switches: 12", and the same with "non", see proc(5)
			if _, count, is := strings.Cut(line, "voluntary_ctxt_switches:"); is {
				more, err := strconv.ParseInt(strings.TrimSpace(count), 10, 64)
				n = n + more
				ok = err == nil
			}
		}
	}

	return n, ok
}

// Memory is what the child has of the machine's memory now, and the most that it had, in MiB. Not every
// system tells: then both are 0.
func (c *Process) Memory() (now, most float64) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.Pid()))
	if err != nil {
		return 0, 0
	}

	for line := range strings.Lines(string(b)) { // "VmRSS:     1234 kB", see proc(5)
		for name, to := range map[string]*float64{"VmRSS:": &now, "VmHWM:": &most} {
			if fields := strings.Fields(line); len(fields) == 3 && fields[0] == name {
				if kib, err := strconv.ParseFloat(fields[1], 64); err == nil {
					*to = kib / 1024
				}
			}
		}
	}

	return now, most
}

// tail keeps the end of what is written to it.
type tail struct {
	mu  sync.Mutex
	end []byte
}

// A tail keeps keptSize bytes, of which errors show tailSize.
const tailSize, keptSize = 4 << 10, 256 << 10

func (t *tail) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.end = append(t.end, b...)
	if excess := len(t.end) - keptSize; excess > 0 {
		t.end = append(t.end[:0], t.end[excess:]...)
	}

	return len(b), nil
}

func (t *tail) String() string { return t.last(tailSize) }

func (t *tail) last(size int) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(t.end[max(0, len(t.end)-size):])
}
