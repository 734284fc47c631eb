// Only a worker may write a file and sync it. Each message gets one answer: a number, or an error's name and message.
let file;

// open makes the file if it is missing, and returns its age in milliseconds.
async function open({ name, size }) {
	const handle = await (await navigator.storage.getDirectory()).getFileHandle(name, { create: true });
	for (let tries = 1; !file; tries++) {
		try {
			file = await handle.createSyncAccessHandle();
		} catch (error) { // the worker of the page before may not have ended yet
			if (error.name !== "NoModificationAllowedError" || tries === 100) throw error;
			await new Promise(resume => setTimeout(resume, 50));
		}
	}
	if (file.getSize() !== size) {
		const empty = new DataView(new ArrayBuffer(size));
		empty.setFloat64(0, Date.now());
		file.truncate(0);
		write([empty, 0, true]);
	}
	const made = new DataView(new ArrayBuffer(8));
	file.read(made, { at: 0 });
	return Date.now() - made.getFloat64(0);
}

function write([bytes, at, sync]) {
	if (file.write(bytes, { at }) !== bytes.byteLength) throw new Error("a short write"); // the rest may be there by chance
	try {
		if (sync) file.flush();
	} catch (error) { // the file has the bytes, so this must not pass for a lack of room
		throw new Error(`syncing the journal: ${error}`);
	}
	return 0;
}

onmessage = async ({ data }) => {
	try {
		postMessage(Array.isArray(data) ? write(data) : await open(data));
	} catch ({ name, message }) {
		postMessage({ name, message });
	}
};
