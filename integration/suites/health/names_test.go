package health

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bank"
)

// useNameServer replaces the resolver of the process. It answers each question after delay, with the address that ipOf returns.
func useNameServer(t *testing.T, delay time.Duration, ipOf func(question string) net.IP) {
	before := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = before })

	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		go func() {
			defer ours.Close()
			answerQuery(ours, delay, ipOf)
		}()
		return theirs, nil
	}}
}

// answerQuery answers one DNS query over a stream (RFC 1035, 4.2.2). Names have only an A record.
func answerQuery(conn net.Conn, delay time.Duration, ipOf func(question string) net.IP) {
	const header = 12

	var size uint16
	if binary.Read(conn, binary.BigEndian, &size) != nil {
		return
	}

	query := make([]byte, size)
	if _, err := io.ReadFull(conn, query); err != nil {
		return
	}

	name, rest, _ := strings.Cut(string(query[header:]), "\x00")
	question := query[header : header+len(name)+5] // with the end of the name, the type and the class

	reply := append([]byte{query[0], query[1], 0x85, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}, question...)
	if strings.HasPrefix(rest, "\x00\x01") {
		reply[7] = 1 // one answer: a pointer to the name, type A, class IN, a TTL, and four bytes
		reply = append(reply, 0xc0, header, 0, 1, 0, 1, 0, 0, 0, 30, 0, 4)
		reply = append(reply, ipOf(name).To4()...)
	}

	time.Sleep(delay)
	_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(reply))), reply...))
}

// Each lookup takes longer than a request waits for its connection, and longer than raft's attempt to connect.
func TestASlowNameServerOnlyDelays(t *testing.T) {
	useNameServer(t, 1800*time.Millisecond, func(string) net.IP { return net.IPv4(127, 0, 0, 1) })

	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()

	var configs []silo.Config
	var names []string
	for i := range 3 {
		listen := porttest.Addr(t)
		name := strings.Replace(listen, "127.0.0.1", fmt.Sprintf("silo-%d.shop.test", i), 1)
		names = append(names, name)
		configs = append(configs, silo.Config{Grains: bank.Grains(), Listen: listen, Advertise: name, DataDir: t.TempDir(), TrustNetwork: true, Logger: quiet})
	}

	join := strings.Join(names, ",")
	silos := make([]*silo.Silo, len(configs))
	start := func(i int) (err error) {
		configs[i].Join = join
		silos[i], err = silo.Start(ctx, configs[i])
		return err
	}

	var starts errgroup.Group
	for i := range silos {
		starts.Go(func() error { return start(i) })
	}
	require.NoError(t, starts.Wait())

	require.NoError(t, silos[2].Stop(ctx))
	require.NoError(t, start(2))

	config := cluster.Config{Silos: join, Grains: bank.Grains(), Listen: "127.0.0.1:0", TrustNetwork: true, Logger: quiet}
	client, err := cluster.Connect(ctx, config)
	require.NoError(t, err)
	for i := range 10 {
		_, err := bank.GetAccount(client, bank.AccountID(fmt.Sprint(i))).Deposit(ctx, 1)
		require.NoError(t, err)
	}
	require.NoError(t, client.Close())

	require.EventuallyWithT(t, func(t *assert.CollectT) {
		r, err := cluster.Inspect(ctx, config, cluster.Inspection{})
		require.NoError(t, err)
		require.Empty(t, r.Problems)
	}, time.Minute, 100*time.Millisecond)

	cancel()
	for _, s := range silos {
		_ = s.Stop(ctx) // without a handover
	}
}
