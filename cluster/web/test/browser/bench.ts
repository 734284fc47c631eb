// Prints the figures that make bench-web reports.
import { paintsBeforeTheNode, threeTabs } from "./bars.js";
import { World } from "./world.js";

const world = new World();
try {
  await world.start();
  const painted = await paintsBeforeTheNode(world);
  console.log(JSON.stringify({ painted, ...(await threeTabs(world, 100)) }));
} finally {
  await world.stop();
}
