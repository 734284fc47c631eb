package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// nobody is who the server runs as in place of root, which it refuses.
const nobody = 65534

var schema = fmt.Sprintf(`
create table wallets (id int primary key, balance bigint not null check (balance >= 0));
create table items (id int primary key, stock bigint not null check (stock >= 0), price bigint not null);
create table orders (id bigserial primary key, wallet int not null, item int not null, price bigint not null);
insert into wallets select i, %[1]d from generate_series(0, %[2]d - 1) i;
insert into items select i, %[1]d, %[4]d from generate_series(0, %[3]d - 1) i;
create function buy(w int, i int) returns void language plpgsql as $$
declare p bigint;
begin
	update items set stock = stock - 1 where id = i returning price into p;
	update wallets set balance = balance - p where id = w;
	insert into orders (wallet, item, price) values (w, i, p);
end $$`, deposit, wallets, items, price)

// postgres is one server with its default settings, which is reached over a socket of its own.
type postgres struct {
	server   *exec.Cmd
	standbys []*exec.Cmd
	pool     *pgxpool.Pool
	sockets  string
	name     string
}

func startPostgres(ctx context.Context, dir string) (system, error) {
	return startServer(ctx, dir, "5432", "-c", "listen_addresses=")
}

// startServer starts a server with further arguments. The port also names its socket.
func startServer(ctx context.Context, dir, port string, args ...string) (_ *postgres, err error) {
	p := &postgres{}
	defer func() {
		if err != nil {
			p.close()
		}
	}()

	p.sockets, err = os.MkdirTemp("", "pg")
	if err != nil { // a socket's path must be short
		return nil, err
	}

	var as *syscall.SysProcAttr
	if os.Getuid() == 0 {
		as = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
		for _, own := range []string{dir, p.sockets} {
			if err := os.Chown(own, nobody, nobody); err != nil {
				return nil, err
			}
		}
	}

	data := filepath.Join(dir, "data")
	initdb := exec.CommandContext(ctx, "initdb", "-D", data, "-A", "trust", "-U", "postgres", "--locale=C")
	server := exec.Command("postgres", append([]string{"-D", data, "-k", p.sockets, "-p", port}, args...)...)
	initdb.Dir = dir
	initdb.SysProcAttr = as
	server.Dir = dir
	server.SysProcAttr = as

	if said, err := initdb.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("initdb: %w: %s", err, said)
	}
	if err := server.Start(); err != nil {
		return nil, err
	}

	p.server = server
	p.pool, err = pgxpool.New(ctx, "user=postgres pool_max_conns=32 pool_min_conns=32 port="+port+" host="+p.sockets)
	if err != nil {
		return nil, err
	}

	for began := time.Now(); p.pool.Ping(ctx) != nil && time.Since(began) < 15*time.Second; {
		time.Sleep(50 * time.Millisecond)
	}

	if _, err := p.pool.Exec(ctx, schema); err != nil {
		return nil, err
	}

	return p, p.pool.QueryRow(ctx, "select 'PostgreSQL ' || split_part(current_setting('server_version'), ' ', 1)").Scan(&p.name)
}

func (p *postgres) version() string { return p.name }

// connect gives the pool n connections. Each has made a purchase and rolled it back, so it has its plans.
func (p *postgres) connect(ctx context.Context, n int) error {
	config := p.pool.Config()
	if config.MaxConns == int32(n) {
		return nil
	}

	p.pool.Close()
	config.MinConns = 0
	config.MaxConns = int32(n)
	pool, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return err
	}

	p.pool = pool
	for range n {
		c, err := pool.Acquire(ctx)
		if err != nil {
			return err
		}
		defer c.Release() // not before all are made

		if _, err := c.Exec(ctx, "begin; select buy(i, i) from generate_series(0, 7) i; rollback"); err != nil {
			return err
		}
	}

	return nil
}

// addWallets adds rows of 200 bytes. The server has no work left of them afterwards.
func (p *postgres) addWallets(ctx context.Context, from, to int) error {
	for _, statement := range []string{
		"alter table wallets add column if not exists padding text",
		fmt.Sprintf("insert into wallets select i, %d, repeat('x', 192) from generate_series(%d, %d) i", deposit, from, to-1),
		"vacuum analyze wallets", "checkpoint",
	} {
		if _, err := p.pool.Exec(ctx, statement); err != nil {
			return err
		}
	}

	return nil
}

// buy makes one purchase. The way "function" calls the stored function, in one round trip. The way "statements" sends a
// transaction of three statements.
func (p *postgres) buy(ctx context.Context, way string, wallet, item int) (int, error) {
	if way == "function" {
		_, err := p.pool.Exec(ctx, "select buy($1, $2)", wallet, item)
		return 1, err
	}

	return 1, pgx.BeginFunc(ctx, p.pool, func(tx pgx.Tx) error {
		var cost int64
		if err := tx.QueryRow(ctx, "update items set stock = stock - 1 where id = $1 returning price", item).Scan(&cost); err != nil {
			return err
		}
		if _, err := tx.Exec(ctx, "update wallets set balance = balance - $2 where id = $1", wallet, cost); err != nil {
			return err
		}

		_, err := tx.Exec(ctx, "insert into orders (wallet, item, price) values ($1, $2, $3)", wallet, item, cost)
		return err
	})
}

func (p *postgres) totals(ctx context.Context) (t totals, err error) {
	err = p.pool.QueryRow(ctx, `select (select sum($1 - balance)::bigint / $2 from wallets), (select sum($1 - stock)::bigint from items),
		(select count(*) from orders)`, deposit, price).Scan(&t.paid, &t.sold, &t.ordered)
	return t, err
}

// close reports nothing: the directory is thrown away.
func (p *postgres) close() {
	if p.pool != nil {
		p.pool.Close()
	}

	for _, server := range append([]*exec.Cmd{p.server}, p.standbys...) {
		if server != nil {
			_ = server.Process.Signal(syscall.SIGINT)
			_ = server.Wait()
		}
	}

	_ = os.RemoveAll(p.sockets)
}
