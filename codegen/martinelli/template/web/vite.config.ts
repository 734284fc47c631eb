import { martinelli } from "@martinelli/client/vite";
import { defineConfig } from "vite";

export default defineConfig({ plugins: [martinelli({ go: "../list" })] });
