import { martinelli } from "@martinelli/client/vite";
export default { plugins: [martinelli()] };
