// The sidebar of the views Data and Calls.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";

export interface Group {
  title: string;
  links: { title: string; href: string; isCurrent: boolean }[];
}

export function WithSidebar({ label, groups, children }: { label: string; groups: Group[]; children: ComponentChildren }) {
  const [text, setText] = useState("");
  const matching = groups
    .map((group) => ({
      ...group,
      links: group.links.filter((l) => `${group.title}.${l.title}`.toLowerCase().includes(text.toLowerCase())),
    }))
    .filter((group) => group.links.length > 0);
  return (
    <div class="split">
      <nav class="side" aria-label={label}>
        <input type="search" aria-label={label} placeholder={label} value={text} onInput={(e) => setText(e.currentTarget.value)} />
        {matching.map((group) => (
          <div key={group.title}>
            <h2>{group.title}</h2>
            {group.links.map((link) => (
              <a key={link.href} href={link.href} aria-current={link.isCurrent ? "page" : undefined}>
                {link.title}
              </a>
            ))}
          </div>
        ))}
        {matching.length === 0 && text !== "" && <p class="empty">Nothing matches.</p>}
      </nav>
      <section>{children}</section>
    </div>
  );
}
