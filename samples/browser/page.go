package browser

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// A Page is a tab. Its methods that take a CSS selector wait until an element matches it.
type Page struct {
	tools           *devtools
	target, session string

	mu      sync.Mutex
	loaded  chan struct{} // closed and replaced at each load
	console []string
	errors  []string
}

// ScriptError is what an expression threw, or what its promise was rejected with.
type ScriptError struct{ Text string }

func (e *ScriptError) Error() string { return e.Text }

// loopbackOnly is a script that hides all WebRTC ICE candidates from a page, except those of the loopback interface.
const loopbackOnly = `if (globalThis.RTCPeerConnection) globalThis.RTCPeerConnection = class extends RTCPeerConnection {
	constructor(config) {
		super(config);
		this.addEventListener("icecandidate", e => {
			if (e.candidate && e.candidate.address != "127.0.0.1") e.stopImmediatePropagation();
		});
	}
}`

// Open opens a tab, and waits until the page has loaded. The page's WebRTC gets loopback candidates only.
func (b *Browser) Open(ctx context.Context, url string) (*Page, error) {
	var ids struct{ TargetID, SessionID string }
	if err := b.Call(ctx, "Target.createTarget", map[string]any{"url": "about:blank"}, &ids); err != nil {
		return nil, err
	}
	if err := b.Call(ctx, "Target.attachToTarget", map[string]any{"targetId": ids.TargetID, "flatten": true}, &ids); err != nil {
		return nil, err
	}

	p := &Page{tools: b.tools, target: ids.TargetID, session: ids.SessionID, loaded: make(chan struct{})}
	b.tools.listen(p.session, p.handleEvent)

	// Wait for the blank page to load first. Otherwise its load event would be mistaken for that of the next page.
	err := p.Wait(ctx, `document.readyState == "complete"`)
	for _, method := range []string{"Page.enable", "Runtime.enable", "Inspector.enable"} {
		if err == nil {
			err = p.Call(ctx, method, nil, nil)
		}
	}

	if err == nil {
		err = p.Call(ctx, "Page.addScriptToEvaluateOnNewDocument", map[string]any{"source": loopbackOnly}, nil)
	}
	if err == nil {
		err = p.Navigate(ctx, url)
	}

	if err != nil {
		_ = p.Close(ctx)
		return nil, err
	}

	return p, nil
}

// Call sends a command of the DevTools protocol to the page. Both params and result may be nil.
func (p *Page) Call(ctx context.Context, method string, params map[string]any, result any) error {
	return p.tools.call(ctx, p.session, method, params, result)
}

// Navigate goes to another page, and waits until it has loaded.
func (p *Page) Navigate(ctx context.Context, url string) error {
	return p.load(ctx, "Page.navigate", map[string]any{"url": url})
}

// Reload reloads the page, and waits until it has loaded.
func (p *Page) Reload(ctx context.Context) error { return p.load(ctx, "Page.reload", nil) }

func (p *Page) load(ctx context.Context, method string, params map[string]any) error {
	p.mu.Lock()
	loaded := p.loaded
	p.mu.Unlock()

	var result struct{ FrameID, LoaderID, ErrorText string }
	if err := p.Call(ctx, method, params, &result); err != nil {
		return err
	}
	if result.ErrorText != "" {
		return fmt.Errorf("load %v: %s", params["url"], result.ErrorText)
	}
	if result.FrameID != "" && result.LoaderID == "" { // only the fragment has changed
		return nil
	}

	select {
	case <-loaded:
		return nil
	case <-p.tools.done:
		return ErrGone
	case <-ctx.Done():
		return fmt.Errorf("wait for the page to load: %w", ctx.Err())
	}
}

// Close closes the tab.
func (p *Page) Close(ctx context.Context) error {
	return p.tools.call(ctx, "", "Target.closeTarget", map[string]any{"targetId": p.target}, nil)
}

// Eval evaluates JavaScript, and awaits the result if that is a promise. Unless result is nil, the value is decoded into it as
// JSON. An exception is returned as a [ScriptError].
func (p *Page) Eval(ctx context.Context, expression string, result any) error {
	value, err := p.evaluate(ctx, expression, result != nil)
	if err != nil || result == nil || value.Value == nil {
		return err
	}
	return json.Unmarshal(value.Value, result)
}

func (p *Page) evaluate(ctx context.Context, expression string, byValue bool) (remoteObject, error) {
	var answer struct {
		Result           remoteObject
		ExceptionDetails *exception
	}

	err := p.Call(ctx, "Runtime.evaluate", map[string]any{"expression": expression, "awaitPromise": true, "returnByValue": byValue}, &answer)
	if err == nil && answer.ExceptionDetails != nil {
		err = &ScriptError{answer.ExceptionDetails.String()}
	}

	return answer.Result, err
}

// Wait evaluates an expression repeatedly until it is truthy, even across page loads. An expression that throws counts as false.
// If ctx ends first, the error includes the last exception and the page's errors.
func (p *Page) Wait(ctx context.Context, condition string) error {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()

	var lastErr error
	for {
		var met bool
		err := p.Eval(ctx, "(async () => !!(await ("+condition+"\n)))()", &met)
		if met || errors.Is(err, ErrGone) {
			return err
		}

		if ctx.Err() == nil {
			lastErr = err
		}

		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("wait for %s: %w (the page's errors: %q)", condition, errors.Join(ctx.Err(), lastErr), p.Errors())
		}
	}
}

// element is the expression for the first element that matches a selector.
func element(selector string) string {
	quoted, _ := json.Marshal(selector)
	return fmt.Sprintf("document.querySelector(%s)", quoted)
}

// Text returns the text of an element, as it is shown.
func (p *Page) Text(ctx context.Context, selector string) (text string, err error) {
	err = p.Wait(ctx, element(selector))
	if err == nil {
		err = p.Eval(ctx, element(selector)+".innerText", &text)
	}
	return text, err
}

// Click waits until an element is shown, enabled and not covered, and clicks its center with the mouse.
func (p *Page) Click(ctx context.Context, selector string) error {
	centerScript := `(e => {
		e.scrollIntoView({block: "nearest", inline: "nearest", behavior: "instant"});
		const r = e.getBoundingClientRect(), x = r.x + r.width/2, y = r.y + r.height/2;
		return !e.disabled && e.contains(document.elementFromPoint(x, y)) ? {x, y} : null;
	})(` + element(selector) + `)`

	if err := p.Call(ctx, "Page.bringToFront", nil, nil); err != nil {
		return err
	}

	var point *struct{ X, Y float64 }
	for point == nil {
		if err := p.Wait(ctx, centerScript); err != nil {
			return err
		}
		if err := p.Eval(ctx, centerScript, &point); err != nil {
			return err
		}
	}

	for _, kind := range []string{"mousePressed", "mouseReleased"} {
		event := map[string]any{"type": kind, "x": point.X, "y": point.Y, "button": "left", "clickCount": 1}
		if err := p.Call(ctx, "Input.dispatchMouseEvent", event, nil); err != nil {
			return err
		}
	}

	return nil
}

// Type focuses an element, and presses a key for each character. A line break is the Enter key.
func (p *Page) Type(ctx context.Context, selector, text string) error {
	if err := p.Wait(ctx, "(e => (e.focus(), document.activeElement == e))("+element(selector)+")"); err != nil {
		return err
	}

	for _, char := range text {
		event := map[string]any{"key": string(char), "text": string(char)}
		if char == '\n' {
			event = map[string]any{"key": "Enter", "text": "\r", "windowsVirtualKeyCode": 13}
		}

		for _, kind := range []string{"keyDown", "keyUp"} {
			event["type"] = kind
			if err := p.Call(ctx, "Input.dispatchKeyEvent", event, nil); err != nil {
				return err
			}
		}
	}

	return nil
}

// SetFiles chooses files for an input of type file.
func (p *Page) SetFiles(ctx context.Context, selector string, paths ...string) error {
	files := make([]string, len(paths))
	for i, path := range paths {
		_, err := os.Stat(path)
		if err == nil {
			files[i], err = filepath.Abs(path)
		}

		if err != nil {
			return err
		}
	}

	if err := p.Wait(ctx, element(selector)); err != nil {
		return err
	}

	input, err := p.evaluate(ctx, element(selector), false)
	if err != nil {
		return err
	}

	return p.Call(ctx, "DOM.setFileInputFiles", map[string]any{"objectId": input.ObjectID, "files": files}, nil)
}

// Screenshot returns what the tab shows, as PNG.
func (p *Page) Screenshot(ctx context.Context) ([]byte, error) {
	if err := p.Call(ctx, "Page.bringToFront", nil, nil); err != nil {
		return nil, err
	}

	var shot struct{ Data []byte }
	err := p.Call(ctx, "Page.captureScreenshot", nil, &shot)
	return shot.Data, err
}
