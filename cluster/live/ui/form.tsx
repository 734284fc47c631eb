// A form for a value of any type.

import { useState } from "preact/hooks";
import type { Column, Form, Json } from "./api";

const isObject = (value: Json | undefined): value is Record<string, Json> =>
  typeof value === "object" && value !== null && !Array.isArray(value);

/** Returns the part of a value that a column shows. */
export function valueAt(value: Json | undefined, path: string[] = []): Json | undefined {
  return path.reduce((part, name) => (isObject(part) ? part[name] : undefined), value);
}

function withValueAt(whole: Json | undefined, [name, ...rest]: string[], value: Json): Json {
  if (name === undefined) return value;
  return { ...(isObject(whole) ? whole : {}), [name]: withValueAt(valueAt(whole, [name]), rest, value) };
}

export const nameOf = (column: Column) => column.path?.join(".") || "value";

/** Parses JSON. Integers that JavaScript would round become strings, which silos accept for all numbers. */
function parseExactly(text: string): Json {
  const quoteLarge = (token: string) => (/^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"${token}"` : token);
  return JSON.parse(text.replace(/"(?:[^"\\]|\\.)*"|[-+.\w]+/g, quoteLarge)) as Json;
}

/** Returns the JSON for what a user has typed. Numbers stay text, so that they are exact; the silo checks them. */
export function parseInput(column: Column, text: string): Json {
  if (column.type === "text") return text;
  if (column.type !== "json" && column.type !== "boolean") return text.trim();
  try {
    return parseExactly(text);
  } catch (error) {
    throw new Error(`${nameOf(column)} is not valid JSON: ${(error as Error).message}`, { cause: error });
  }
}

/** The text of an input, or null for a nil pointer. */
type Input = string | null;

function inputOf(column: Column, value: Json = null): Input {
  if (column.type === "json") return JSON.stringify(value, null, 2);
  return value === null || typeof value === "string" ? value : JSON.stringify(value);
}

/** A textarea turns each CR LF into LF. This restores them, if the stored text has no other line ends. */
const withLineEndsOf = (stored: Json | undefined, text: string) =>
  typeof stored === "string" && stored.includes("\r\n") && !/(?<!\r)\n/.test(stored) ? text.replaceAll("\n", "\r\n") : text;

export interface FieldOptions {
  isLocked?: (column: Column) => boolean;
  label?: (column: Column) => string;
}

/**
 * Returns the inputs for a value, and a function that reads them or throws an error. Fields that the user has not touched stay
 * exactly as they are in value, also if that changes. Give the calling component a key that changes with the form.
 */
export function useFields(form: Form, value: Json = form.zero, { isLocked, label = nameOf }: FieldOptions = {}) {
  const [edits, setEdits] = useState<Record<number, Input>>({});
  const fields = form.columns.map((column, i) => (
    <Field
      key={i}
      column={column}
      label={label(column)}
      input={edits[i] === undefined ? inputOf(column, valueAt(value, column.path)) : edits[i]}
      isLocked={isLocked?.(column) ?? false}
      onChange={(input) => setEdits((old) => ({ ...old, [i]: input }))}
    />
  ));
  const read = () =>
    form.columns.reduce((whole, column, i) => {
      const input = edits[i];
      if (input === undefined) return whole;
      const part = input === null ? null : parseInput(column, withLineEndsOf(valueAt(value, column.path), input));
      return withValueAt(whole, column.path ?? [], part);
    }, value);
  return { fields, read };
}

interface FieldProps {
  column: Column;
  label: string;
  input: Input;
  isLocked: boolean;
  onChange: (input: Input) => void;
}

const maxLines = 10;

function Field({ column, label, input, isLocked, onChange }: FieldProps) {
  const { type, example } = column;
  const text = input ?? "";
  const common = {
    name: label,
    "aria-label": column.constants && label,
    disabled: isLocked || (input === null && column.optional === true),
  };
  const [isTyping, setTyping] = useState(false);
  const onInput = (e: { currentTarget: { value: string } }) => {
    setTyping(true); // The input stays, also if the text passes through the value of a constant.
    onChange(e.currentTarget.value);
  };
  const constants = input === null ? undefined : column.constants;
  const chosen = isTyping ? -1 : (constants?.findIndex((c) => c.value === text) ?? -1);
  const choose = (at: number) => {
    const constant = constants?.[at];
    setTyping(!constant);
    if (constant) onChange(constant.value);
  };
  const initial = { text: "", json: "null", integer: "0", number: "0", boolean: "false", time: new Date().toISOString() }[type];
  return (
    <div class="field">
      <label>
        <span>
          {label} <small>{type === "json" ? "JSON" : type}</small>
        </span>
        {constants && (
          <select disabled={common.disabled} value={String(chosen)} onChange={(e) => choose(Number(e.currentTarget.value))}>
            {constants.map((c, at) => (
              <option key={at} value={String(at)}>{`${c.name} (${c.value})`}</option>
            ))}
            <option value="-1">Another value…</option>
          </select>
        )}
        {chosen >= 0 ? null : type === "boolean" ? (
          <input {...common} type="checkbox" checked={input === "true"} onChange={(e) => onChange(String(e.currentTarget.checked))} />
        ) : type === "json" || type === "text" ? (
          <textarea {...common} class={type} rows={Math.min(text.split("\n").length, maxLines)} value={text} onInput={onInput} />
        ) : (
          <input
            {...common}
            required
            autocomplete="off"
            pattern={type === "integer" ? "\\s*-?\\d+\\s*" : undefined}
            value={text}
            onInput={onInput}
          />
        )}
      </label>
      {column.optional && !isLocked && (
        <label class="check">
          <input type="checkbox" checked={input === null} onChange={(e) => onChange(e.currentTarget.checked ? null : initial)} />
          No value
        </label>
      )}
      {example !== undefined && !isLocked && ["null", "[]"].includes(text) && (
        <button type="button" class="link" onClick={() => onChange(inputOf(column, example))}>
          Fill in an example
        </button>
      )}
    </div>
  );
}

interface KeyFieldProps {
  label: string;
  /** As in Kind.key. */
  form: string;
  value: string;
  /** Without it, the key cannot be changed. */
  onChange: ((key: string) => void) | undefined;
}

export function KeyField({ label, form, value, onChange }: KeyFieldProps) {
  return (
    <div class="field">
      <label>
        <span>
          {label} <small>{form.startsWith("(") ? `${form}, joined by commas` : form}</small>
        </span>
        <input name="(key)" autocomplete="off" disabled={!onChange} value={value} onInput={(e) => onChange?.(e.currentTarget.value)} />
      </label>
    </div>
  );
}
