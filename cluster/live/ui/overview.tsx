import "./work.css";
import { Empty } from "./parts";

export const Overview = () => <Empty>Overview</Empty>;
