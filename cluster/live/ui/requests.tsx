import { Empty } from "./parts";

export const Requests = () => <Empty>Requests</Empty>;
