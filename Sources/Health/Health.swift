// Health: one assessment of a whole cluster, for kvctl, the dashboard, the metrics and the alerts.
//
// Owns what a node reports about itself (`NodeReport`), the kinds of findings with their severity, impact and remedy
// (`FindingKind`), the function from reports to findings (`HealthAssessment`), and their grouping by machine (`MachineHealth`).
//
// It never collects a report, reads a clock or prints. A node or a shard without a report is unknown, never healthy.
//
// Where to start reading: `FindingKind.all`, then `HealthAssessment.init`.
