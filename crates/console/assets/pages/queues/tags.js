// The tags of a queue: names and values that label it, and have no effect on delivery.

import {
  act,
  api,
  Button,
  Card,
  Empty,
  Field,
  FormDialog,
  h,
  openDialog,
  Table,
  Text,
  toast,
  useSession,
} from "../../kit.js";
import { queuePath } from "./model.js";

/** @param {{url: string, onClose: () => void}} props */
function SetTag({ url, onClose }) {
  /** @param {Record<string, any>} values @param {string} key */
  async function onSubmit({ name, value }, key) {
    await api.put(url, { tags: { [name]: value } }, { key });
    toast(`Set tag ${name}.`);
  }
  return h(
    FormDialog,
    { title: "Set a tag", submit: "Save", onSubmit, onClose },
    h(Field, { name: "name", label: "Name", required: true, hint: "Replaces a tag of this name." }),
    h(Field, { name: "value", label: "Value" }),
  );
}

/** @param {import("./model.js").QueueProps} props */
export function Tags({ project, queue }) {
  const manages = useSession().can("member", "manage", queue.name);
  const url = queuePath(project, queue.name);
  const set = () => openDialog((onClose) => h(SetTag, { url, onClose }));
  /** @param {string} name */
  const remove = (name) =>
    act(() => api.put(url, { remove_tags: [name] }, { key: true }), `Removed tag ${name}.`);
  /** @type {(import("../../kit.js").Column | false)[]} */
  const columns = [
    { label: "Name", cell: ([name]) => h(Text, { value: name }) },
    { label: "Value", wide: true, cell: ([, value]) => h(Text, { value, max: 256 }) },
    manages && {
      label: "Actions",
      actions: true,
      cell: ([name]) =>
        h(Button, {
          kind: "ghost",
          small: true,
          icon: "trash",
          label: `Remove tag ${name}`,
          onClick: () => remove(name),
        }),
    },
  ];
  return h(
    Card,
    {
      title: "Tags",
      actions: manages && h(Button, { small: true, icon: "plus", onClick: set }, "Set tag"),
      flush: true,
    },
    h(Table, {
      label: "Tags",
      rows: Object.entries(queue.tags ?? {}),
      rowKey: ([name]) => name,
      columns,
      empty: h(Empty, { title: "No tags" }),
    }),
  );
}
