// Generated from proto/ by `./dev fix`. Do not edit.

/** @import * as schemas from "./schemas.js" */
/** @import { Request } from "./client.js" */
/** @import { Response } from "./http.js" */

/**
 * @param {schemas.SubmitTasksRequest} body
 * @returns {Request<schemas.SubmitTasksResponse>}
 */
exports.submitTasks = (body) => ({
  method: "POST",
  path: `/tasks`,
  body,
});

/**
 * @param {string} task
 * @param {schemas.GetTaskQuery} query
 * @returns {Request<schemas.Task>}
 */
exports.getTask = (task, query = {}) => ({
  method: "GET",
  path: `/tasks/${encodeURIComponent(task)}`,
  query,
});

/**
 * @param {string} task
 * @param {schemas.GetTaskResultQuery} query
 * @returns {Request<Response>}
 */
exports.getTaskResult = (task, query = {}) => ({
  method: "GET",
  path: `/tasks/${encodeURIComponent(task)}/result`,
  query,
  raw: true,
});

/**
 * @param {string} code
 * @param {Uint8Array} body
 * @param {schemas.InvokeCodeQuery} query
 * @returns {Request<Response>}
 */
exports.invokeCode = (code, body, query = {}) => ({
  method: "POST",
  path: `/codes/${encodeURIComponent(code)}/invoke`,
  body,
  query,
  raw: true,
});

/**
 * @param {string} code
 * @param {string} invocation
 * @param {schemas.GetInvocationQuery} query
 * @returns {Request<Response>}
 */
exports.getInvocation = (code, invocation, query = {}) => ({
  method: "GET",
  path: `/codes/${encodeURIComponent(code)}/invocations/${encodeURIComponent(invocation)}`,
  query,
  raw: true,
});

/**
 * @param {string} task
 * @returns {Request<schemas.CancelTaskResponse>}
 */
exports.cancelTask = (task) => ({
  method: "POST",
  path: `/tasks/${encodeURIComponent(task)}/cancel`,
});

/**
 * @param {string} task
 * @param {schemas.SetProgressRequest} body
 * @returns {Request<schemas.SetProgressResponse>}
 */
exports.setProgress = (task, body) => ({
  method: "POST",
  path: `/tasks/${encodeURIComponent(task)}/progress`,
  body,
});

/**
 * @param {schemas.CreateTaskGroupRequest} body
 * @returns {Request<schemas.CreateTaskGroupResponse>}
 */
exports.createTaskGroup = (body) => ({
  method: "POST",
  path: `/task-groups`,
  body,
});

/**
 * @param {string} group
 * @param {schemas.AddTaskGroupMembersRequest} body
 * @returns {Request<schemas.AddTaskGroupMembersResponse>}
 */
exports.addTaskGroupMembers = (group, body) => ({
  method: "POST",
  path: `/task-groups/${encodeURIComponent(group)}/members`,
  body,
});

/**
 * @param {string} group
 * @param {schemas.GetTaskGroupQuery} query
 * @returns {Request<schemas.TaskGroup>}
 */
exports.getTaskGroup = (group, query = {}) => ({
  method: "GET",
  path: `/task-groups/${encodeURIComponent(group)}`,
  query,
});

/**
 * @param {string} group
 * @param {schemas.ListTaskGroupMembersQuery} query
 * @returns {Request<schemas.ListTaskGroupMembersResponse>}
 */
exports.listTaskGroupMembers = (group, query = {}) => ({
  method: "GET",
  path: `/task-groups/${encodeURIComponent(group)}/members`,
  query,
});

/**
 * @param {string} group
 * @returns {Request<schemas.TaskGroup>}
 */
exports.cancelTaskGroup = (group) => ({
  method: "POST",
  path: `/task-groups/${encodeURIComponent(group)}/cancel`,
});

/**
 * @param {string} queue
 * @param {schemas.PutQueueRequest} body
 * @returns {Request<schemas.Queue>}
 */
exports.putQueue = (queue, body) => ({
  method: "PUT",
  path: `/queues/${encodeURIComponent(queue)}`,
  body,
});

/**
 * @param {string} queue
 * @param {schemas.GetQueueQuery} query
 * @returns {Request<schemas.Queue>}
 */
exports.getQueue = (queue, query = {}) => ({
  method: "GET",
  path: `/queues/${encodeURIComponent(queue)}`,
  query,
});

/**
 * @param {string} queue
 * @param {schemas.PostMessagesRequest} body
 * @returns {Request<schemas.PostMessagesResponse>}
 */
exports.postMessages = (queue, body) => ({
  method: "POST",
  path: `/queues/${encodeURIComponent(queue)}/messages`,
  body,
});

/**
 * @param {string} queue
 * @param {schemas.ReserveMessagesRequest} body
 * @returns {Request<schemas.Messages>}
 */
exports.reserveMessages = (queue, body) => ({
  method: "POST",
  path: `/queues/${encodeURIComponent(queue)}/reservations`,
  body,
});

/**
 * @param {string} queue
 * @param {schemas.AckMessagesRequest} body
 * @returns {Request<schemas.AckMessagesResponse>}
 */
exports.ackMessages = (queue, body) => ({
  method: "POST",
  path: `/queues/${encodeURIComponent(queue)}/acks`,
  body,
});

/**
 * @param {string} queue
 * @param {string} message
 * @param {schemas.ExtendMessageRequest} body
 * @returns {Request<schemas.ExtendMessageResponse>}
 */
exports.extendMessage = (queue, message, body) => ({
  method: "POST",
  path: `/queues/${encodeURIComponent(queue)}/messages/${encodeURIComponent(message)}/extend`,
  body,
});

/**
 * @param {string} queue
 * @param {string} message
 * @param {schemas.ReleaseMessageRequest} body
 * @returns {Request<schemas.ReleaseMessageResponse>}
 */
exports.releaseMessage = (queue, message, body) => ({
  method: "POST",
  path: `/queues/${encodeURIComponent(queue)}/messages/${encodeURIComponent(message)}/release`,
  body,
});

/**
 * @param {string} queue
 * @param {string} message
 * @param {schemas.BuryMessageRequest} body
 * @returns {Request<schemas.BuryMessageResponse>}
 */
exports.buryMessage = (queue, message, body) => ({
  method: "POST",
  path: `/queues/${encodeURIComponent(queue)}/messages/${encodeURIComponent(message)}/bury`,
  body,
});
