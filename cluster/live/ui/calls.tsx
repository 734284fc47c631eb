import { Empty } from "./parts";

export const Calls = () => <Empty>Calls</Empty>;
