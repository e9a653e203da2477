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
 * @param {schemas.RetryTaskRequest} body
 * @returns {Request<schemas.RetryTaskResponse>}
 */
exports.retryTask = (task, body) => ({
  method: "POST",
  path: `/tasks/${encodeURIComponent(task)}/retry`,
  body,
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
 * @param {string} task
 * @param {schemas.ListStepsQuery} query
 * @returns {Request<schemas.ListStepsResponse>}
 */
exports.listSteps = (task, query = {}) => ({
  method: "GET",
  path: `/tasks/${encodeURIComponent(task)}/steps`,
  query,
});

/**
 * @param {string} task
 * @param {schemas.SaveStepRequest} body
 * @returns {Request<schemas.Step>}
 */
exports.saveStep = (task, body) => ({
  method: "POST",
  path: `/tasks/${encodeURIComponent(task)}/steps`,
  body,
});

/**
 * @param {string} task
 * @param {schemas.BeginWaitRequest} body
 * @returns {Request<schemas.Step>}
 */
exports.beginWait = (task, body) => ({
  method: "POST",
  path: `/tasks/${encodeURIComponent(task)}/waits`,
  body,
});

/**
 * @param {string} task
 * @param {schemas.SignalTaskRequest} body
 * @returns {Request<schemas.Step>}
 */
exports.signalTask = (task, body) => ({
  method: "POST",
  path: `/tasks/${encodeURIComponent(task)}/signals`,
  body,
});

/**
 * @param {string} task
 * @param {schemas.AppendStreamRequest} body
 * @returns {Request<schemas.AppendStreamResponse>}
 */
exports.appendStream = (task, body) => ({
  method: "POST",
  path: `/tasks/${encodeURIComponent(task)}/stream`,
  body,
});

/**
 * @param {string} task
 * @param {schemas.ReadStreamQuery} query
 * @returns {Request<schemas.ReadStreamResponse>}
 */
exports.readStream = (task, query = {}) => ({
  method: "GET",
  path: `/tasks/${encodeURIComponent(task)}/stream`,
  query,
});

/**
 * @param {string} task
 * @param {schemas.CreateStreamUrlRequest} body
 * @returns {Request<schemas.StreamUrl>}
 */
exports.createStreamUrl = (task, body) => ({
  method: "POST",
  path: `/tasks/${encodeURIComponent(task)}/stream/urls`,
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
 * @param {string} group
 * @returns {Request<schemas.RetryTaskGroupResponse>}
 */
exports.retryTaskGroup = (group) => ({
  method: "POST",
  path: `/task-groups/${encodeURIComponent(group)}/retry`,
});

/**
 * @param {string} reference
 * @param {schemas.GetReferenceQuery} query
 * @returns {Request<schemas.Reference>}
 */
exports.getReference = (reference, query = {}) => ({
  method: "GET",
  path: `/references/${encodeURIComponent(reference)}`,
  query,
});

/**
 * @param {schemas.ReadReferencesRequest} body
 * @returns {Request<schemas.ReadReferencesResponse>}
 */
exports.readReferences = (body) => ({
  method: "POST",
  path: `/reference-reads`,
  body,
});

/**
 * @param {string} reference
 * @param {schemas.PutReferenceRequest} body
 * @returns {Request<schemas.PutReferenceResponse>}
 */
exports.putReference = (reference, body) => ({
  method: "PUT",
  path: `/references/${encodeURIComponent(reference)}`,
  body,
});

/**
 * @param {string} reference
 * @param {schemas.AddReferencePartRequest} body
 * @returns {Request<schemas.AddReferencePartResponse>}
 */
exports.addReferencePart = (reference, body) => ({
  method: "POST",
  path: `/references/${encodeURIComponent(reference)}/parts`,
  body,
});

/**
 * @param {string} reference
 * @param {schemas.ListReferencePartsQuery} query
 * @returns {Request<schemas.ListReferencePartsResponse>}
 */
exports.listReferenceParts = (reference, query = {}) => ({
  method: "GET",
  path: `/references/${encodeURIComponent(reference)}/parts`,
  query,
});

/**
 * @param {string} reference
 * @param {schemas.CancelReferenceRequest} body
 * @returns {Request<schemas.CancelReferenceResponse>}
 */
exports.cancelReference = (reference, body) => ({
  method: "POST",
  path: `/references/${encodeURIComponent(reference)}/cancel`,
  body,
});

/**
 * @param {string} reference
 * @returns {Request<schemas.DeleteReferenceResponse>}
 */
exports.deleteReference = (reference) => ({
  method: "DELETE",
  path: `/references/${encodeURIComponent(reference)}`,
});

/**
 * @param {schemas.CreateSchedulesRequest} body
 * @returns {Request<schemas.CreateSchedulesResponse>}
 */
exports.createSchedules = (body) => ({
  method: "POST",
  path: `/schedules`,
  body,
});

/**
 * @param {string} schedule
 * @param {schemas.GetScheduleQuery} query
 * @returns {Request<schemas.Schedule>}
 */
exports.getSchedule = (schedule, query = {}) => ({
  method: "GET",
  path: `/schedules/${encodeURIComponent(schedule)}`,
  query,
});

/**
 * @param {string} schedule
 * @param {schemas.UpdateScheduleRequest} body
 * @returns {Request<schemas.UpdateScheduleResponse>}
 */
exports.updateSchedule = (schedule, body) => ({
  method: "PUT",
  path: `/schedules/${encodeURIComponent(schedule)}`,
  body,
});

/**
 * @param {string} schedule
 * @returns {Request<schemas.PauseScheduleResponse>}
 */
exports.pauseSchedule = (schedule) => ({
  method: "POST",
  path: `/schedules/${encodeURIComponent(schedule)}/pause`,
});

/**
 * @param {string} schedule
 * @returns {Request<schemas.ResumeScheduleResponse>}
 */
exports.resumeSchedule = (schedule) => ({
  method: "POST",
  path: `/schedules/${encodeURIComponent(schedule)}/resume`,
});

/**
 * @param {string} schedule
 * @returns {Request<schemas.CancelScheduleResponse>}
 */
exports.cancelSchedule = (schedule) => ({
  method: "POST",
  path: `/schedules/${encodeURIComponent(schedule)}/cancel`,
});

/**
 * @param {schemas.ListSchedulesQuery} query
 * @returns {Request<schemas.ListSchedulesResponse>}
 */
exports.listSchedules = (query = {}) => ({
  method: "GET",
  path: `/schedules`,
  query,
});

/**
 * @param {string} schedule
 * @returns {Request<schemas.RunScheduleResponse>}
 */
exports.runSchedule = (schedule) => ({
  method: "POST",
  path: `/schedules/${encodeURIComponent(schedule)}/run`,
});

/**
 * @param {string} schedule
 * @returns {Request<schemas.DeleteScheduleResponse>}
 */
exports.deleteSchedule = (schedule) => ({
  method: "DELETE",
  path: `/schedules/${encodeURIComponent(schedule)}`,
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
 * @param {schemas.RedriveRequest} body
 * @returns {Request<schemas.RedriveResponse>}
 */
exports.redrive = (queue, body) => ({
  method: "POST",
  path: `/queues/${encodeURIComponent(queue)}/redrive`,
  body,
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

/**
 * @param {schemas.ReportOutboxRequest} body
 * @returns {Request<schemas.ReportOutboxResponse>}
 */
exports.reportOutbox = (body) => ({
  method: "POST",
  path: `/outbox/reports`,
  body,
});

/**
 * @param {schemas.SendOutboxRowsRequest} body
 * @returns {Request<schemas.SendOutboxRowsResponse>}
 */
exports.sendOutboxRows = (body) => ({
  method: "POST",
  path: `/outbox/submits`,
  body,
});

/**
 * @param {string} limit
 * @param {schemas.SetLimitKeyRequest} body
 * @returns {Request<schemas.KeySettingsOutput>}
 */
exports.setLimitKey = (limit, body) => ({
  method: "PATCH",
  path: `/limits/${encodeURIComponent(limit)}/key-settings`,
  body,
});

/**
 * @param {string} code
 * @param {schemas.SetCodeKeyRequest} body
 * @returns {Request<schemas.KeySettingsOutput>}
 */
exports.setCodeKey = (code, body) => ({
  method: "PATCH",
  path: `/codes/${encodeURIComponent(code)}/key-settings`,
  body,
});

/**
 * @param {string} task
 * @param {schemas.BackOffRequest} body
 * @returns {Request<schemas.BackOffResponse>}
 */
exports.backOff = (task, body) => ({
  method: "POST",
  path: `/tasks/${encodeURIComponent(task)}/backoff`,
  body,
});

/**
 * @param {schemas.ListTasksQuery} query
 * @returns {Request<schemas.ListTasksResponse>}
 */
exports.listTasks = (query = {}) => ({
  method: "GET",
  path: `/tasks`,
  query,
});

/**
 * @param {string} task
 * @returns {Request<schemas.DeleteTaskResponse>}
 */
exports.deleteTask = (task) => ({
  method: "DELETE",
  path: `/tasks/${encodeURIComponent(task)}`,
});

/**
 * @param {schemas.BulkDeleteTasksRequest} body
 * @returns {Request<schemas.BulkDeleteTasksResponse>}
 */
exports.bulkDeleteTasks = (body) => ({
  method: "POST",
  path: `/task-deletions`,
  body,
});
