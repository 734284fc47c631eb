package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/url"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/version"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
)

// etcd is three embedded members. The clients call the leader without a network. A wallet or an item is the number of its
// purchases.
type etcd struct {
	members []*embed.Etcd
	client  *clientv3.Client
}

func startEtcd(ctx context.Context, dir string) (_ system, err error) {
	e := &etcd{}
	defer func() {
		if err != nil {
			e.close()
		}
	}()

	var configs []*embed.Config
	var initialMembers []string
	for i := range 3 {
		c := embed.NewConfig()
		c.Name, c.Dir, c.LogLevel = fmt.Sprint("m", i), filepath.Join(dir, fmt.Sprint(i)), "fatal"
		peer, err := freeURL()
		if err != nil {
			return nil, err
		}

		c.ListenPeerUrls, c.AdvertisePeerUrls, c.ListenClientUrls, c.AdvertiseClientUrls = []url.URL{peer}, []url.URL{peer}, nil, nil
		configs, initialMembers = append(configs, c), append(initialMembers, c.Name+"="+peer.String())
	}

	for _, c := range configs {
		c.InitialCluster = strings.Join(initialMembers, ",")
		m, err := embed.StartEtcd(c)
		if err != nil {
			return nil, err
		}

		e.members = append(e.members, m)
	}

	for _, m := range e.members {
		select {
		case <-m.Server.ReadyNotify():
		case <-time.After(15 * time.Second):
			return nil, errors.New("etcd has elected no leader")
		}

		if m.Server.Leader() == m.Server.MemberID() {
			e.client = v3client.New(m.Server)
		}
	}

	if e.client == nil {
		return nil, errors.New("etcd has changed its leader at the start")
	}

	return e, ctx.Err()
}

func freeURL() (url.URL, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return url.URL{}, err
	}
	return url.URL{Scheme: "http", Host: l.Addr().String()}, l.Close()
}

func (e *etcd) version() string { return "etcd " + version.Version }

// buy makes one purchase as a serializable transaction of etcd's STM, which repeats it after a conflict.
func (e *etcd) buy(ctx context.Context, _ string, wallet, item int) (tries int, err error) {
	keys := []string{fmt.Sprint("wallet/", wallet), fmt.Sprint("item/", item)}
	_, err = concurrency.NewSTM(e.client, func(s concurrency.STM) error {
		tries++
		for _, key := range keys {
			n, _ := strconv.Atoi(s.Get(key)) // 0 before the first
			s.Put(key, strconv.Itoa(n+1))
		}

		s.Put(fmt.Sprint("order/", wallet, "/", rand.Uint64()), strconv.Itoa(item))
		return nil
	}, concurrency.WithAbortContext(ctx), concurrency.WithIsolation(concurrency.Serializable), concurrency.WithPrefetch(keys...))

	return tries, err
}

func (e *etcd) totals(ctx context.Context) (t totals, err error) {
	for prefix, sum := range map[string]*int64{"wallet/": &t.paid, "item/": &t.sold} {
		all, err := e.client.Get(ctx, prefix, clientv3.WithPrefix())
		if err != nil {
			return t, err
		}

		for _, kv := range all.Kvs {
			n, err := strconv.ParseInt(string(kv.Value), 10, 64)
			if err != nil {
				return t, err
			}
			*sum += n
		}
	}

	orders, err := e.client.Get(ctx, "order/", clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil {
		return t, err
	}

	t.ordered = orders.Count
	return t, nil
}

func (e *etcd) close() {
	for _, m := range e.members {
		m.Server.HardStop() // the last one would wait for a successor
	}

	for _, m := range e.members {
		m.Close()
	}
}
