// A client of openapi-fetch. cluster/web/test/openapi.test.ts generates paths.ts, compiles both, and runs this.
import createClient from "openapi-fetch";

import type { paths } from "./paths.js";

export async function shop(baseUrl: string): Promise<object> {
  const client = createClient<paths>({ baseUrl, headers: { Authorization: "Bearer grace" } });
  const params = { path: { key: "grace/ä" } };
  const deposit = await client.POST("/grains/web.Account/{key}/Deposit", { params, body: { amount: "9007199254740993" } });
  const purchase = await client.POST("/grains/web.Account/{key}/Purchase", { params, body: { item: "unicorn", price: 1 } });
  const who = await client.POST("/grains/web.Room/{key}/Who", { params });
  await client.POST("/variables/prices/{key}", { params, body: { put: [{ key: "tea", value: 3 }] } });
  const prices = await client.GET("/variables/prices/{key}", { params });
  // @ts-expect-error The types know that this is a number.
  const wrong = await client.POST("/grains/web.Room/{key}/Knock", { params, body: { millis: true } });
  return { balance: deposit.data, error: purchase.error?.name, who: who.data, price: prices.data?.[0]?.value, field: wrong.error?.field };
}
