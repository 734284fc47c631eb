package main

import (
	"context"
	"fmt"
	"regexp"
)

// This file connects two browsers of a scenario without a silo. One shows an invitation and the other a reply. The scenario
// copies each to the other browser as a person would: as a pasted message, or as a QR code in front of a simulated camera.

// connectDirectly connects two browsers. transfer copies the invitation or the reply from one browser to the other.
func connectDirectly(ctx context.Context, inviter, invited *device, transfer func(ctx context.Context, from, to *device)) {
	inviter.click(ctx, "#invite")
	transfer(ctx, inviter, invited)
	transfer(ctx, invited, inviter)
	awaitConnected(ctx, inviter, invited)
}

func awaitConnected(ctx context.Context, all ...*device) {
	for _, d := range all {
		var problem string
		d.await(ctx, `$("offer").hidden`)
		d.eval(ctx, `$("meet-problem").textContent`, &problem)

		if problem != "" {
			d.do(func() error { return fmt.Errorf("the page says: %s", problem) })
		}
	}
}

// byMessage pastes the text into the other browser, with the extra words and line breaks that a chat message would have.
func byMessage(ctx context.Context, from, to *device) {
	var text string
	from.await(ctx, `$("offer-text").value`)
	from.eval(ctx, `$("offer-text").value`, &text)
	message := "Here you are: " + regexp.MustCompile(".{60}").ReplaceAllString(text, "$0\n") + ". Cheers!"
	to.eval(ctx, fmt.Sprintf(`$("pasted").value = %s`, jsLiteral(message)), nil)
	to.click(ctx, "#connect")
}

// camera is a script that fakes the page's camera. It films part of a screenshot, with a random rotation as if hand-held.
const camera = `void (navigator.mediaDevices.getUserMedia = async () => {
	const screen = await createImageBitmap(new Blob([Uint8Array.from(atob(%s), c => c.charCodeAt())]));
	const [x, y] = %s, canvas = element("canvas", {width: 640, height: 480}), lens = canvas.getContext("2d");
	const stream = canvas.captureStream();
	(function film() {
		lens.setTransform(new DOMMatrix().translate(320, 240).rotate(20 * Math.random() - 10).scale(1.3));
		lens.drawImage(screen, -x, -y);
		if (stream.active) setTimeout(film, 200);
	})();
	return stream;
})`

// byCamera scans the QR code from the other's screen.
func byCamera(ctx context.Context, from, to *device) {
	var screen []byte
	var center []float64
	from.await(ctx, `$("code").naturalWidth`)
	from.eval(ctx, `(r => [r.x + r.width / 2, r.y + r.height / 2])($("code").getBoundingClientRect())`, &center)
	from.do(func() (err error) {
		screen, err = from.page.Screenshot(ctx)
		return err
	})

	to.eval(ctx, fmt.Sprintf(camera, jsLiteral(screen), jsLiteral(center)), nil)
	to.click(ctx, "#scan")
}
