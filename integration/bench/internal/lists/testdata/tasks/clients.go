package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"strconv"
	"strings"

	"github.com/coder/websocket"
)

// The sockets belong to a child process, so that their memory and CPU time do not count. It takes one command per line, and answers
// each with an empty line. It ends when its input does.

const clientsRole = "clients"

// clients is the parent's end.
type clients struct {
	in  io.Writer
	out *bufio.Reader
}

func startClients(url string) clients {
	child := exec.Command(must(os.Executable()), clientsRole, url)
	child.Stderr = os.Stderr
	c := clients{must(child.StdinPipe()), bufio.NewReader(must(child.StdoutPipe()))}
	check(child.Start())
	return c
}

func (c clients) command(line string) {
	must(io.WriteString(c.in, line+"\n"))
	must(c.out.ReadString('\n'))
}

// open adds n sockets.
func (c clients) open(n int) { c.command(fmt.Sprint("open ", n)) }

// ask sends a message on each socket, and waits for one on each.
func (c clients) ask(format string, args ...any) { c.command("ask " + fmt.Sprintf(format, args...)) }

// await waits for a message on each socket.
func (c clients) await() { c.command("await") }

func runClients(url string) {
	var sockets []*websocket.Conn
	receive := func(ws *websocket.Conn) {
		_, message, err := ws.Read(ctx)
		if check(err); bytes.Contains(message, []byte(`"error":`)) {
			log.Fatalf("the silo has answered %s", message)
		}
	}
	lines := bufio.NewScanner(os.Stdin)
	for lines.Buffer(nil, 1<<20); lines.Scan(); fmt.Println() {
		command, argument, _ := strings.Cut(lines.Text(), " ")
		if command == "open" {
			for range must(strconv.Atoi(argument)) {
				ws, _, err := websocket.Dial(ctx, url+"/socket", nil)
				check(err)
				ws.SetReadLimit(-1)
				check(ws.Write(ctx, websocket.MessageText, fmt.Appendf(nil, `{"op":"hello","version":1,"token":"%d"}`, len(sockets))))
				receive(ws)
				sockets = append(sockets, ws)
			}
			continue
		}
		for _, ws := range sockets {
			if command == "ask" {
				check(ws.Write(ctx, websocket.MessageText, []byte(argument)))
			}
			receive(ws)
		}
	}
}
