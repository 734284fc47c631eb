package host

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/overlay"
)

var (
	processes = flag.Int("processes", 6, "the number of processes in TestProcesses")
	linger    = flag.Duration("linger", 0, "how long those broadcast before their memory is measured")
	withTLS   = flag.Bool("tls", false, "whether those use TLS")
)

func TestMain(m *testing.M) {
	if settings, is := os.LookupEnv("OVERLAY_TEST_NODE"); is {
		child(strings.Split(settings, "\n"))
		return
	}
	os.Exit(m.Run())
}

// askMembers is the line of input that a child answers with the number of other nodes that it knows.
const askMembers = "members?"

// child prints its address, broadcasts the other lines of its input, and prints those that begin with "show".
func child(settings []string) {
	n, err := Start(Config{
		Listen: "127.0.0.1:0", Join: strings.Fields(settings[0]), TLS: TLS{Cert: settings[1], Key: settings[2], CA: settings[3]},
		OnEvent: func(e overlay.Event) {
			if d, is := e.(overlay.Delivered); is && strings.HasPrefix(string(d.Payload), "show") {
				fmt.Printf("%s\n", d.Payload)
			}
		},
	})
	if err != nil {
		panic(err)
	}

	fmt.Println(n.Self().Addr)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if lines.Text() == askMembers {
			fmt.Println(len(slices.DeleteFunc(n.Members(), func(p overlay.Peer) bool { return p.ID == n.Self().ID })))
		} else if err := n.Broadcast(overlay.Everybody, lines.Bytes()); err != nil {
			panic(err)
		}
	}
}

type process struct {
	cmd   *exec.Cmd
	in    io.Writer
	out   *os.File
	lines *bufio.Scanner
}

func (p process) line(t *testing.T) string {
	require.NoError(t, p.out.SetReadDeadline(time.Now().Add(patience)))
	require.True(t, p.lines.Scan(), "%v", p.lines.Err())
	return p.lines.Text()
}

func TestProcesses(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("it reads the memory of processes from /proc")
	}

	t.Parallel()

	var files TLS
	if *withTLS {
		files = certificate(t, CertificateName)
	}

	var all []process
	contact := ""
	began := time.Now()

	for i := range *processes {
		cmd := exec.CommandContext(t.Context(), os.Args[0])
		cmd.Env = append(os.Environ(), "OVERLAY_TEST_NODE="+strings.Join([]string{contact, files.Cert, files.Key, files.CA}, "\n"))
		cmd.Stderr = os.Stderr
		in, err := cmd.StdinPipe()
		require.NoError(t, err)
		out, err := cmd.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test has killed it
		all = append(all, process{cmd, in, out.(*os.File), bufio.NewScanner(out)})
		if i == 0 {
			contact = all[0].line(t)
		}
	}

	for _, p := range all[1:] {
		p.line(t)
	}

	reachesAll := func(text string) {
		fmt.Fprintln(all[len(all)-1].in, text)
		for _, p := range all {
			require.Equal(t, text, p.line(t))
		}
	}

	reachesAll("show formed")
	t.Logf("%d processes have started, joined and got a broadcast in %v", len(all), time.Since(began))

	if *linger > 0 {
		every := time.NewTicker(100 * time.Millisecond)
		defer every.Stop()

		for i, end := 0, time.Now().Add(*linger); (<-every.C).Before(end); i++ {
			fmt.Fprintln(all[i%len(all)].in, strings.Repeat("x", 100))
		}

		most := 0
		for _, p := range all {
			status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
			require.NoError(t, err)
			kB, err := strconv.Atoi(string(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)[1]))
			require.NoError(t, err)
			most = max(most, kB<<10)
		}

		t.Logf("the largest had %.1f MB resident at its peak", float64(most)/1e6)
		require.LessOrEqual(t, most, 20_000_000)
	}

	// A node that has just joined may know only its contact, and would be alone permanently. Of six nodes that each know four,
	// any four are connected.
	for _, p := range all {
		for end := time.Now().Add(patience); ; <-time.After(20 * time.Millisecond) {
			fmt.Fprintln(p.in, askMembers)
			known, err := strconv.Atoi(p.line(t))
			require.NoError(t, err)
			if known >= min(len(all)-1, 4) {
				break
			}

			require.True(t, time.Now().Before(end), "a node knows only %d others", known)
		}
	}

	// A third is killed, with the contact of all.
	for _, p := range all[:len(all)/3] {
		require.NoError(t, p.cmd.Process.Kill())
	}

	all = all[len(all)/3:]
	reachesAll("show after the kill")
}
