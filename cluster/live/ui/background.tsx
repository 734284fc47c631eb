import { Empty } from "./parts";

export const Background = () => <Empty>Background</Empty>;
