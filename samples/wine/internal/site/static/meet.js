// Connects this browser to another by an invitation, as text or as a QR code.
"use strict";

let shown; // the meeting whose text is shown
let scanning = false;
let codesLoaded;

// loadCodes runs the program for QR codes, once. It is large, so the shop starts without it.
function loadCodes() {
	return codesLoaded ??= (async () => {
		const go = new Go();
		go.run((await WebAssembly.instantiateStreaming(fetch("codes.wasm"), go.importObject)).instance);
		return globalThis.codes;
	})();
}

async function showMeeting(meeting, hint = "") {
	shown = meeting;
	$("offer").hidden = !meeting;
	$("offer-hint").textContent = hint;
	$("offer-text").value = meeting?.text ?? "";
	URL.revokeObjectURL($("code").src);
	$("code").removeAttribute("src");
	if (!meeting) return;
	const codes = await loadCodes();
	if (shown == meeting) $("code").src = URL.createObjectURL(new Blob([codes.svg(meeting.text)], {type: "image/svg+xml"}));
}

function meetingFailed(failure) {
	$("meet-problem").textContent = failure.message.replace(/^./, first => first.toUpperCase()) + ".";
}

// follow shows the text of a meeting, if it has one, until the devices are connected.
async function follow(begun, hint) {
	$("meet-problem").textContent = "";
	let meeting;
	try {
		meeting = await begun;
		$("pasted").value = "";
		if (meeting.text) showMeeting(meeting, hint).catch(meetingFailed);
		notice(`You are connected to ${await meeting.wait() || "your other device"}.`);
	} catch (failure) {
		const putAway = meeting?.text && meeting != shown;
		if (!putAway) meetingFailed(failure);
	}
	if (shown == meeting) showMeeting();
}

const take = text => follow(page.shop.accept(text), "Now give this reply to the device that has invited you.");

// scan looks through the camera until it sees a code, or is stopped.
async function scan() {
	const video = $("camera"), codes = await loadCodes();
	const stream = video.srcObject = await navigator.mediaDevices.getUserMedia({video: {facingMode: "environment"}});
	try {
		video.hidden = false;
		await video.play();
		while (scanning) {
			const {videoWidth: width, videoHeight: height} = video;
			const context = new OffscreenCanvas(width, height).getContext("2d");
			context.drawImage(video, 0, 0);
			const text = codes.read(context.getImageData(0, 0, width, height));
			if (text) return void take(text);
			await new Promise(resolve => setTimeout(resolve, 100));
		}
	} finally {
		video.hidden = true;
		for (const track of stream.getTracks()) track.stop();
	}
}

$("invite").onclick = () => follow(page.shop.invite(), "Give this to the other device. Then scan or paste its reply.");
$("copy").onclick = () => navigator.clipboard.writeText(shown.text).then(() => notice("Copied."), meetingFailed);
$("cancel").onclick = () => {
	shown.end();
	showMeeting();
};
$("take").onsubmit = event => {
	event.preventDefault();
	take($("pasted").value);
};
$("scan").onclick = async ({target}) => {
	scanning = !scanning;
	if (!scanning) return;
	target.textContent = "Stop";
	await scan().catch(error => meetingFailed({message: `The camera does not work (${error.message}). Paste the text instead`}));
	target.textContent = "Scan";
	scanning = false;
};
