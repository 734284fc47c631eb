import { Empty } from "./parts";

export const Data = () => <Empty>Data</Empty>;
