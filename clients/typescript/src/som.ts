// Generated from the schemas of SOM 1.0 by clients/generate-types. Do not edit.

export type Locator = {
  store: string;
  ref: string;
};

export type DeliveryMediaAvailable = {
  message_type: "delivery.media_available";
  delivery_id: string;
  asset_id: string;
  source?: string;
  time_range?: string | string[];
  arrived_in: string;
  arrived_at: string;
  extensions?: Record<string, unknown>;
  locator?: Locator;
};

export type OriginatingSystemType =
  "ncs" | "mos_device" | "graphics" | "automation" | "wire_service" | "ai_agent" |
  "compliance_engine" | "editorial_dashboard" | "archive" | "prompter" | "camera" | "audio" |
  "skill_worker" | "custom";

export type OriginatingSystem = {
  system_id: string;
  system_type: OriginatingSystemType;
  system_name?: string;
  vendor?: string;
  version?: string;
};

export type ModificationHeader = {
  story_version?: number;
  modified_at?: string;
  modified_by?: string;
  change_summary?: string;
  history?: unknown[];
  [member: string]: unknown;
};

export type Envelope = {
  som_version: string;
  message_id: string;
  correlation_id: string;
  causation_id?: string;
  message_type: string;
  timestamp: string;
  originating_system: OriginatingSystem;
  topic: string;
  modification_header?: ModificationHeader;
  _actors?: Record<string, unknown>;
  payload: Record<string, unknown>;
  extensions?: Record<string, unknown>;
  "@context"?: string | Record<string, unknown>;
};

export type LinkEventMessageType =
  "link.committed" | "link.gate_changed" | "link.withdrawn";

export type LinkEventComplianceGateStatus =
  "PENDING" | "CLEARED" | "BLOCKED";

export type LinkEventWithdrawn = {
  withdrawn_by: string;
  withdrawn_at: string;
  reason?: string;
};

export type LinkEvent = {
  message_type: LinkEventMessageType;
  link_id: string;
  asset_id: string;
  destination_id: string;
  committed_by?: string;
  committed_at?: string;
  compliance_gate_status: LinkEventComplianceGateStatus;
  withdrawn?: LinkEventWithdrawn;
  extensions?: Record<string, unknown>;
};

export type SkillWarningSeverity =
  "hold" | "flag" | "inform";

export type SkillWarning = {
  warning_id: string;
  skill_id: string;
  skill_version: string;
  story_id: string;
  scope: string;
  severity: SkillWarningSeverity;
  rule_id: string;
  non_overridable: boolean;
  affected_fields: string[];
  detail: string;
  blocks: string[];
  skill_warning_ref: string;
  content_type?: string;
  message_type?: "skill.warning.raised";
  extensions?: Record<string, unknown>;
};

export type StoryType =
  "PLANNED" | "ACTIVE" | "KILLED" | "SPIKED" | "ARCHIVED" | "ORPHAN";

export type StoryTag = {
  scheme: string;
  value: string;
  label?: string;
};

export type LifecyclePhase =
  "DEVELOPING" | "READY_TO_AIR" | "BREAKING" | "PUBLISHED";

export type LifecyclePreviousPhase =
  "DEVELOPING" | "READY_TO_AIR" | "BREAKING" | "PUBLISHED";

export type LifecyclePhaseOwner = {
  user_id?: string;
  display_name?: string;
  role?: string;
};

export type Lifecycle = {
  phase: LifecyclePhase;
  phase_entered_at: string;
  previous_phase?: LifecyclePreviousPhase;
  phase_owner?: LifecyclePhaseOwner;
};

export type PriorityLevel =
  "ROUTINE" | "STANDARD" | "HIGH" | "URGENT" | "FLASH";

export type Priority = {
  level: PriorityLevel;
  reason?: string;
  escalated_by?: string;
  escalated_at?: string;
};

export type PremiseConfidence =
  "LOW" | "MEDIUM" | "HIGH";

export type Premise = {
  expected_outcome?: string;
  confidence?: PremiseConfidence;
  premise_changed?: boolean;
  previous_outcome?: string;
  actual_outcome?: string;
  affected_assets?: string[];
  change_detected_at?: string;
  change_detected_by?: string;
};

export type ComplianceFlagSeverity =
  "LOW" | "MEDIUM" | "HIGH" | "CRITICAL";

export type ComplianceFlagStatus =
  "ACTIVE" | "RESOLVED" | "WAIVED";

export type ComplianceFlagMediaRange = {
  source?: string;
  locator?: Locator;
  time_range?: string | string[];
};

export type ComplianceFlag = {
  flag_id: string;
  type: string;
  severity: ComplianceFlagSeverity;
  detail: string;
  jurisdiction?: string;
  regulation_ref?: string;
  raised_by: string;
  raised_at: string;
  status: ComplianceFlagStatus;
  media_range?: ComplianceFlagMediaRange;
};

export type EditorialGateStatus =
  "PENDING" | "APPROVED" | "REJECTED";

export type EditorialGateBlockKind =
  "ASSET" | "PHASE";

export type EditorialGateBlock = {
  kind: EditorialGateBlockKind;
  ref: string;
};

export type EditorialGate = {
  gate_id: string;
  gate_type: string;
  status: EditorialGateStatus;
  required_by_skill?: string;
  gate_rule_id?: string;
  resolution_event_type?: string;
  assigned_to?: string;
  blocks?: (EditorialGateBlock | string)[];
};

export type StoryMeaning = {
  who?: string;
  what?: string;
  when?: string;
  where?: string;
  why?: string;
  how?: string;
  summary?: string;
  confidence?: number;
  provenance_refs?: string[];
};

export type GovernmentApprovalStatus =
  "NOT_REQUIRED" | "REQUESTED" | "UNDER_REVIEW" | "APPROVED" | "RETURNED_FOR_REVISION" |
  "REJECTED";

export type GovernmentApproval = {
  status: GovernmentApprovalStatus;
  jurisdiction?: string;
};

export type EditorialSourceEntrySourceType =
  "WIRE" | "OFFICIAL" | "FIELD_CREW" | "POOL_FEED" | "GOVERNMENT" | "INTERNAL" | "PRESS_RELEASE"
  | "SCANNER" | "USER_GENERATED" | "SOCIAL" | "ARCHIVE";

export type EditorialSourceEntryCredibility =
  "TRUSTED" | "VERIFIED" | "ENDORSED" | "UNVERIFIED";

export type EditorialSourceEntry = {
  source_id: string;
  source_type: EditorialSourceEntrySourceType | `x-${string}`;
  provider: string;
  credibility: EditorialSourceEntryCredibility;
  received_at: string;
  content_hash?: string;
};

export type AssetType =
  "VIDEO" | "AUDIO" | "GRAPHIC" | "STILL" | "CG" | "SCRIPT" | "PROMPTER" | "LOWER_THIRD" |
  "FULL_FRAME" | "MAP" | "SOCIAL_CARD" | "TRANSCRIPT" | "SUMMARY" | "SOCIAL_POST" | "ARTICLE" |
  "ANALYSIS" | "CUSTOM";

export type AssetStatus =
  "READY" | "IN_PRODUCTION" | "PREPARED" | "INVALIDATED";

export type AssetEvidentialPosition =
  "PRIMARY" | "SECONDARY" | "TERTIARY";

export type AssetAcquisitionState =
  "CAPTURING" | "CAPTURED";

export type AssetUsage = {
  link_id: string;
  destination_id: string;
  state: "committed";
};

export type AssetStandardsClearanceStatus =
  "CLEARED" | "BLOCKED" | "PENDING";

export type AssetStandardsClearance = {
  status?: AssetStandardsClearanceStatus;
  blocked_by?: string[];
  last_reviewed?: string;
};

export type AssetDeliverySpec = {
  format?: string;
  resolution?: string;
  frame_rate?: number;
  [member: string]: unknown;
};

export type AssetMediaRef = {
  source?: string;
  locator?: Locator;
  label?: string;
  time_range?: string | string[];
};

export type AssetAuthenticityCredential = {
  present: boolean;
  standard?: string;
  claim?: string;
  validated_by?: string;
};

export type AuthorshipProvenanceAuthor =
  "HUMAN" | "MODEL";

export type ReviewStateValue =
  "PENDING" | "CONFIRMED" | "REJECTED";

export type ReviewState = {
  state: ReviewStateValue;
  reviewer?: string;
  reviewed_at?: string;
};

export type AuthorshipProvenance = {
  author: AuthorshipProvenanceAuthor;
  model?: string;
  model_version?: string;
  confidence?: number;
  generated_at?: string;
  input_sources?: string[];
  prompt_hash?: string;
  review?: ReviewState;
};

export type Asset = {
  asset_id: string;
  asset_type: AssetType | `x-${string}`;
  status: AssetStatus;
  evidential_position?: AssetEvidentialPosition;
  acquisition_state?: AssetAcquisitionState;
  derived_from?: string[];
  produced_by?: string;
  usage?: AssetUsage[];
  invalidated_by?: string;
  standards_clearance?: AssetStandardsClearance;
  delivery_spec?: AssetDeliverySpec;
  media_refs?: AssetMediaRef[];
  authenticity_credential?: AssetAuthenticityCredential;
  framing_treatment?: string;
  provenance?: AuthorshipProvenance;
};

export type SkillsConfigActiveSkillType =
  "NEWSROOM" | "VENDOR" | "REFERENCE";

export type SkillsConfigActiveSkillDisclosureLevel =
  "L1" | "L2" | "L3";

export type SkillsConfigActiveSkillMigrationPolicy =
  "HOT" | "COLD" | "GATED";

export type SkillsConfigActiveSkillPriority =
  "CRITICAL" | "NORMAL" | "LOW";

export type SkillsConfigActiveSkill = {
  skill_id: string;
  skill_version: string;
  skill_type: SkillsConfigActiveSkillType;
  disclosure_level?: SkillsConfigActiveSkillDisclosureLevel;
  migration_policy?: SkillsConfigActiveSkillMigrationPolicy;
  skill_priority?: SkillsConfigActiveSkillPriority;
};

export type SkillsConfig = {
  newsroom?: string;
  skills_spec_version?: string;
  skill_executor_id?: string;
  scope_context?: string;
  active_skills?: SkillsConfigActiveSkill[];
};

export type ContentRef = {
  uri: string;
  mime_type?: string;
  content_format?: string;
  placement?: string;
  provider?: string;
  role?: string;
  source_id?: string;
};

export type Relation = {
  relation_type: string;
  target_story_id?: string;
  _version?: number;
  _created_at?: string;
  _created_by?: string;
  _modified_at?: string;
  _modified_by?: string;
  _history?: unknown[];
  [member: string]: unknown;
};

export type Collaboration = {
  editing_version?: number;
  active_editors?: unknown[];
  lock_status?: string;
  [member: string]: unknown;
};

export type AssertionType =
  "FACT_CHECK" | "DETECTION" | "MATCH";

export type AssertionTargetKind =
  "ASSET" | "LINK" | "TELLING" | "STORY";

export type AssertionTarget = {
  kind: AssertionTargetKind;
  id: string;
};

export type Assertion = {
  assertion_id: string;
  assertion_type: AssertionType;
  target: AssertionTarget;
  claim: Record<string, unknown>;
  attributed_to?: string;
  asserted_at: string;
  confidence?: number;
  originated_from?: string;
  review?: ReviewState;
  provenance: AuthorshipProvenance;
};

export type StoryContext = {
  story_id: string;
  slug: string;
  headline: string;
  story_type: StoryType;
  tags?: StoryTag[];
  lifecycle?: Lifecycle;
  sequence_number: number;
  updated_at: string;
  newsroom_id?: string;
  story_owner?: string | Record<string, unknown>;
  priority?: Priority;
  premise?: Premise;
  compliance?: ComplianceFlag[];
  editorial_gates?: EditorialGate[];
  story_meaning?: StoryMeaning;
  government_approval?: GovernmentApproval;
  editorial_source?: EditorialSourceEntry[];
  assets?: Asset[];
  skills_config?: SkillsConfig;
  content_refs?: ContentRef[];
  relations?: Relation[];
  collaboration?: Collaboration;
  extensions?: Record<string, unknown>;
  assertions?: Assertion[];
};

export type SystemAuditAction =
  "CLEARED" | "SUPPRESSED" | "WITHHELD" | "OVERRIDDEN";

export type SystemAuditTargetKind =
  "LINK" | "ASSET" | "TELLING";

export type SystemAuditTarget = {
  kind: SystemAuditTargetKind;
  id: string;
};

export type SystemAuditActor = {
  actor_id: string;
  actor_type: string;
};

export type SystemAudit = {
  message_type?: "system.audit";
  audit_id: string;
  action: SystemAuditAction;
  target: SystemAuditTarget;
  actor: SystemAuditActor;
  reason?: string;
  recorded_at: string;
};

export type TellingEventMessageType =
  "telling.started" | "telling.ended" | "telling.exposed";

export type TellingEventTransformType =
  "CROP" | "TRIM" | "CAPTION_BURN";

export type TellingEventTransformAppliedBy = {
  actor_id: string;
  actor_type: string;
};

export type TellingEventTransform = {
  transform_type: TellingEventTransformType | `x-${string}`;
  params?: Record<string, unknown>;
  applied_by: TellingEventTransformAppliedBy;
  applied_at: string;
};

export type TellingEvent = {
  message_type: TellingEventMessageType;
  telling_id: string;
  link_id: string;
  exposure_start?: string;
  exposure_end?: string;
  scheduled_start?: string;
  extensions?: Record<string, unknown>;
  transforms?: TellingEventTransform[];
};

export type StoryState = {
  story_id: string;
  slug: string;
  headline: string;
  story_type: StoryType;
  tags?: StoryTag[] | null | undefined;
  lifecycle?: Lifecycle | null | undefined;
  newsroom_id?: string | null | undefined;
  story_owner?: string | Record<string, unknown> | null | undefined;
  priority?: Priority | null | undefined;
  premise?: Premise | null | undefined;
  compliance?: ComplianceFlag[] | null | undefined;
  editorial_gates?: EditorialGate[] | null | undefined;
  story_meaning?: StoryMeaning | null | undefined;
  government_approval?: GovernmentApproval | null | undefined;
  editorial_source?: EditorialSourceEntry[] | null | undefined;
  assets?: Asset[] | null | undefined;
  skills_config?: SkillsConfig | null | undefined;
  content_refs?: ContentRef[] | null | undefined;
  relations?: Relation[] | null | undefined;
  collaboration?: Collaboration | null | undefined;
  extensions?: Record<string, unknown> | null | undefined;
  assertions?: Assertion[] | null | undefined;
};

/** The payload of each message type. */
export type Payloads = {
  "delivery.media_available": DeliveryMediaAvailable;
  "link.committed": LinkEvent;
  "link.gate_changed": LinkEvent;
  "link.withdrawn": LinkEvent;
  "skill.warning.raised": SkillWarning;
  "story.context": StoryContext;
  "system.audit": SystemAudit;
  "telling.started": TellingEvent;
  "telling.ended": TellingEvent;
  "telling.exposed": TellingEvent;
};

export const SYSTEM_TYPES: readonly OriginatingSystemType[] = [
  "ncs", "mos_device", "graphics", "automation", "wire_service", "ai_agent",
  "compliance_engine", "editorial_dashboard", "archive", "prompter", "camera", "audio",
  "skill_worker", "custom"
];

export const STORY_MEMBERS: readonly string[] = [
  "story_id", "slug", "headline", "story_type", "tags", "lifecycle", "newsroom_id",
  "story_owner", "priority", "premise", "compliance", "editorial_gates", "story_meaning",
  "government_approval", "editorial_source", "assets", "skills_config", "content_refs",
  "relations", "collaboration", "extensions", "assertions"
];

export const STORY_TYPES: readonly string[] = [
  "PLANNED", "ACTIVE", "KILLED", "SPIKED", "ARCHIVED", "ORPHAN"
];

export const ASSET_TYPES: readonly string[] = [
  "VIDEO", "AUDIO", "GRAPHIC", "STILL", "CG", "SCRIPT", "PROMPTER", "LOWER_THIRD", "FULL_FRAME",
  "MAP", "SOCIAL_CARD", "TRANSCRIPT", "SUMMARY", "SOCIAL_POST", "ARTICLE", "ANALYSIS", "CUSTOM"
];
