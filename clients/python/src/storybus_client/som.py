"""Generated from the schemas of SOM 1.0 by clients/generate-types. Do not edit."""

from typing import Any, Literal, NotRequired, TypeAlias, TypedDict


class Locator(TypedDict):
    store: str
    ref: str


class DeliveryMediaAvailable(TypedDict):
    message_type: Literal["delivery.media_available"]
    delivery_id: str
    asset_id: str
    source: NotRequired[str]
    time_range: NotRequired[str | list[str]]
    arrived_in: str
    arrived_at: str
    extensions: NotRequired[dict[str, Any]]
    locator: NotRequired[Locator]


OriginatingSystemType: TypeAlias = Literal[
    "ncs", "mos_device", "graphics", "automation", "wire_service", "ai_agent",
    "compliance_engine", "editorial_dashboard", "archive", "prompter", "camera", "audio",
    "skill_worker", "custom"
]


class OriginatingSystem(TypedDict):
    system_id: str
    system_type: OriginatingSystemType
    system_name: NotRequired[str]
    vendor: NotRequired[str]
    version: NotRequired[str]


class ModificationHeader(TypedDict):
    story_version: NotRequired[int]
    modified_at: NotRequired[str]
    modified_by: NotRequired[str]
    change_summary: NotRequired[str]
    history: NotRequired[list[Any]]


Envelope = TypedDict("Envelope", {
    "som_version": str,
    "message_id": str,
    "correlation_id": str,
    "causation_id": NotRequired[str],
    "message_type": str,
    "timestamp": str,
    "originating_system": OriginatingSystem,
    "topic": str,
    "modification_header": NotRequired[ModificationHeader],
    "_actors": NotRequired[dict[str, Any]],
    "payload": dict[str, Any],
    "extensions": NotRequired[dict[str, Any]],
    "@context": NotRequired[str | dict[str, Any]],
})


LinkEventMessageType: TypeAlias = Literal[
    "link.committed", "link.gate_changed", "link.withdrawn"
]


LinkEventComplianceGateStatus: TypeAlias = Literal[
    "PENDING", "CLEARED", "BLOCKED"
]


class LinkEventWithdrawn(TypedDict):
    withdrawn_by: str
    withdrawn_at: str
    reason: NotRequired[str]


class LinkEvent(TypedDict):
    message_type: LinkEventMessageType
    link_id: str
    asset_id: str
    destination_id: str
    committed_by: NotRequired[str]
    committed_at: NotRequired[str]
    compliance_gate_status: LinkEventComplianceGateStatus
    withdrawn: NotRequired[LinkEventWithdrawn]
    extensions: NotRequired[dict[str, Any]]


SkillWarningSeverity: TypeAlias = Literal[
    "hold", "flag", "inform"
]


class SkillWarning(TypedDict):
    warning_id: str
    skill_id: str
    skill_version: str
    story_id: str
    scope: str
    severity: SkillWarningSeverity
    rule_id: str
    non_overridable: bool
    affected_fields: list[str]
    detail: str
    blocks: list[str]
    skill_warning_ref: str
    content_type: NotRequired[str]
    message_type: NotRequired[Literal["skill.warning.raised"]]
    extensions: NotRequired[dict[str, Any]]


StoryType: TypeAlias = Literal[
    "PLANNED", "ACTIVE", "KILLED", "SPIKED", "ARCHIVED", "ORPHAN"
]


class StoryTag(TypedDict):
    scheme: str
    value: str
    label: NotRequired[str]


LifecyclePhase: TypeAlias = Literal[
    "DEVELOPING", "READY_TO_AIR", "BREAKING", "PUBLISHED"
]


LifecyclePreviousPhase: TypeAlias = Literal[
    "DEVELOPING", "READY_TO_AIR", "BREAKING", "PUBLISHED"
]


class LifecyclePhaseOwner(TypedDict):
    user_id: NotRequired[str]
    display_name: NotRequired[str]
    role: NotRequired[str]


class Lifecycle(TypedDict):
    phase: LifecyclePhase
    phase_entered_at: str
    previous_phase: NotRequired[LifecyclePreviousPhase]
    phase_owner: NotRequired[LifecyclePhaseOwner]


PriorityLevel: TypeAlias = Literal[
    "ROUTINE", "STANDARD", "HIGH", "URGENT", "FLASH"
]


class Priority(TypedDict):
    level: PriorityLevel
    reason: NotRequired[str]
    escalated_by: NotRequired[str]
    escalated_at: NotRequired[str]


PremiseConfidence: TypeAlias = Literal[
    "LOW", "MEDIUM", "HIGH"
]


class Premise(TypedDict):
    expected_outcome: NotRequired[str]
    confidence: NotRequired[PremiseConfidence]
    premise_changed: NotRequired[bool]
    previous_outcome: NotRequired[str]
    actual_outcome: NotRequired[str]
    affected_assets: NotRequired[list[str]]
    change_detected_at: NotRequired[str]
    change_detected_by: NotRequired[str]


ComplianceFlagSeverity: TypeAlias = Literal[
    "LOW", "MEDIUM", "HIGH", "CRITICAL"
]


ComplianceFlagStatus: TypeAlias = Literal[
    "ACTIVE", "RESOLVED", "WAIVED"
]


class ComplianceFlagMediaRange(TypedDict):
    source: NotRequired[str]
    locator: NotRequired[Locator]
    time_range: NotRequired[str | list[str]]


class ComplianceFlag(TypedDict):
    flag_id: str
    type: str
    severity: ComplianceFlagSeverity
    detail: str
    jurisdiction: NotRequired[str]
    regulation_ref: NotRequired[str]
    raised_by: str
    raised_at: str
    status: ComplianceFlagStatus
    media_range: NotRequired[ComplianceFlagMediaRange]


EditorialGateStatus: TypeAlias = Literal[
    "PENDING", "APPROVED", "REJECTED"
]


EditorialGateBlockKind: TypeAlias = Literal[
    "ASSET", "PHASE"
]


class EditorialGateBlock(TypedDict):
    kind: EditorialGateBlockKind
    ref: str


class EditorialGate(TypedDict):
    gate_id: str
    gate_type: str
    status: EditorialGateStatus
    required_by_skill: NotRequired[str]
    gate_rule_id: NotRequired[str]
    resolution_event_type: NotRequired[str]
    assigned_to: NotRequired[str]
    blocks: NotRequired[list[EditorialGateBlock | str]]


class StoryMeaning(TypedDict):
    who: NotRequired[str]
    what: NotRequired[str]
    when: NotRequired[str]
    where: NotRequired[str]
    why: NotRequired[str]
    how: NotRequired[str]
    summary: NotRequired[str]
    confidence: NotRequired[float]
    provenance_refs: NotRequired[list[str]]


GovernmentApprovalStatus: TypeAlias = Literal[
    "NOT_REQUIRED", "REQUESTED", "UNDER_REVIEW", "APPROVED", "RETURNED_FOR_REVISION", "REJECTED"
]


class GovernmentApproval(TypedDict):
    status: GovernmentApprovalStatus
    jurisdiction: NotRequired[str]


EditorialSourceEntrySourceType: TypeAlias = Literal[
    "WIRE", "OFFICIAL", "FIELD_CREW", "POOL_FEED", "GOVERNMENT", "INTERNAL", "PRESS_RELEASE",
    "SCANNER", "USER_GENERATED", "SOCIAL", "ARCHIVE"
]


EditorialSourceEntryCredibility: TypeAlias = Literal[
    "TRUSTED", "VERIFIED", "ENDORSED", "UNVERIFIED"
]


class EditorialSourceEntry(TypedDict):
    source_id: str
    source_type: EditorialSourceEntrySourceType | str
    provider: str
    credibility: EditorialSourceEntryCredibility
    received_at: str
    content_hash: NotRequired[str]


AssetType: TypeAlias = Literal[
    "VIDEO", "AUDIO", "GRAPHIC", "STILL", "CG", "SCRIPT", "PROMPTER", "LOWER_THIRD", "FULL_FRAME",
    "MAP", "SOCIAL_CARD", "TRANSCRIPT", "SUMMARY", "SOCIAL_POST", "ARTICLE", "ANALYSIS", "CUSTOM"
]


AssetStatus: TypeAlias = Literal[
    "READY", "IN_PRODUCTION", "PREPARED", "INVALIDATED"
]


AssetEvidentialPosition: TypeAlias = Literal[
    "PRIMARY", "SECONDARY", "TERTIARY"
]


AssetAcquisitionState: TypeAlias = Literal[
    "CAPTURING", "CAPTURED"
]


class AssetUsage(TypedDict):
    link_id: str
    destination_id: str
    state: Literal["committed"]


AssetStandardsClearanceStatus: TypeAlias = Literal[
    "CLEARED", "BLOCKED", "PENDING"
]


class AssetStandardsClearance(TypedDict):
    status: NotRequired[AssetStandardsClearanceStatus]
    blocked_by: NotRequired[list[str]]
    last_reviewed: NotRequired[str]


class AssetDeliverySpec(TypedDict):
    format: NotRequired[str]
    resolution: NotRequired[str]
    frame_rate: NotRequired[float]


class AssetMediaRef(TypedDict):
    source: NotRequired[str]
    locator: NotRequired[Locator]
    label: NotRequired[str]
    time_range: NotRequired[str | list[str]]


class AssetAuthenticityCredential(TypedDict):
    present: bool
    standard: NotRequired[str]
    claim: NotRequired[str]
    validated_by: NotRequired[str]


AuthorshipProvenanceAuthor: TypeAlias = Literal[
    "HUMAN", "MODEL"
]


ReviewStateValue: TypeAlias = Literal[
    "PENDING", "CONFIRMED", "REJECTED"
]


class ReviewState(TypedDict):
    state: ReviewStateValue
    reviewer: NotRequired[str]
    reviewed_at: NotRequired[str]


class AuthorshipProvenance(TypedDict):
    author: AuthorshipProvenanceAuthor
    model: NotRequired[str]
    model_version: NotRequired[str]
    confidence: NotRequired[float]
    generated_at: NotRequired[str]
    input_sources: NotRequired[list[str]]
    prompt_hash: NotRequired[str]
    review: NotRequired[ReviewState]


class Asset(TypedDict):
    asset_id: str
    asset_type: AssetType | str
    status: AssetStatus
    evidential_position: NotRequired[AssetEvidentialPosition]
    acquisition_state: NotRequired[AssetAcquisitionState]
    derived_from: NotRequired[list[str]]
    produced_by: NotRequired[str]
    usage: NotRequired[list[AssetUsage]]
    invalidated_by: NotRequired[str]
    standards_clearance: NotRequired[AssetStandardsClearance]
    delivery_spec: NotRequired[AssetDeliverySpec]
    media_refs: NotRequired[list[AssetMediaRef]]
    authenticity_credential: NotRequired[AssetAuthenticityCredential]
    framing_treatment: NotRequired[str]
    provenance: NotRequired[AuthorshipProvenance]


SkillsConfigActiveSkillType: TypeAlias = Literal[
    "NEWSROOM", "VENDOR", "REFERENCE"
]


SkillsConfigActiveSkillDisclosureLevel: TypeAlias = Literal[
    "L1", "L2", "L3"
]


SkillsConfigActiveSkillMigrationPolicy: TypeAlias = Literal[
    "HOT", "COLD", "GATED"
]


SkillsConfigActiveSkillPriority: TypeAlias = Literal[
    "CRITICAL", "NORMAL", "LOW"
]


class SkillsConfigActiveSkill(TypedDict):
    skill_id: str
    skill_version: str
    skill_type: SkillsConfigActiveSkillType
    disclosure_level: NotRequired[SkillsConfigActiveSkillDisclosureLevel]
    migration_policy: NotRequired[SkillsConfigActiveSkillMigrationPolicy]
    skill_priority: NotRequired[SkillsConfigActiveSkillPriority]


class SkillsConfig(TypedDict):
    newsroom: NotRequired[str]
    skills_spec_version: NotRequired[str]
    skill_executor_id: NotRequired[str]
    scope_context: NotRequired[str]
    active_skills: NotRequired[list[SkillsConfigActiveSkill]]


class ContentRef(TypedDict):
    uri: str
    mime_type: NotRequired[str]
    content_format: NotRequired[str]
    placement: NotRequired[str]
    provider: NotRequired[str]
    role: NotRequired[str]
    source_id: NotRequired[str]


class Relation(TypedDict):
    relation_type: str
    target_story_id: NotRequired[str]
    _version: NotRequired[int]
    _created_at: NotRequired[str]
    _created_by: NotRequired[str]
    _modified_at: NotRequired[str]
    _modified_by: NotRequired[str]
    _history: NotRequired[list[Any]]


class Collaboration(TypedDict):
    editing_version: NotRequired[int]
    active_editors: NotRequired[list[Any]]
    lock_status: NotRequired[str]


AssertionType: TypeAlias = Literal[
    "FACT_CHECK", "DETECTION", "MATCH"
]


AssertionTargetKind: TypeAlias = Literal[
    "ASSET", "LINK", "TELLING", "STORY"
]


class AssertionTarget(TypedDict):
    kind: AssertionTargetKind
    id: str


class Assertion(TypedDict):
    assertion_id: str
    assertion_type: AssertionType
    target: AssertionTarget
    claim: dict[str, Any]
    attributed_to: NotRequired[str]
    asserted_at: str
    confidence: NotRequired[float]
    originated_from: NotRequired[str]
    review: NotRequired[ReviewState]
    provenance: AuthorshipProvenance


class StoryContext(TypedDict):
    story_id: str
    slug: str
    headline: str
    story_type: StoryType
    tags: NotRequired[list[StoryTag]]
    lifecycle: NotRequired[Lifecycle]
    sequence_number: int
    updated_at: str
    newsroom_id: NotRequired[str]
    story_owner: NotRequired[str | dict[str, Any]]
    priority: NotRequired[Priority]
    premise: NotRequired[Premise]
    compliance: NotRequired[list[ComplianceFlag]]
    editorial_gates: NotRequired[list[EditorialGate]]
    story_meaning: NotRequired[StoryMeaning]
    government_approval: NotRequired[GovernmentApproval]
    editorial_source: NotRequired[list[EditorialSourceEntry]]
    assets: NotRequired[list[Asset]]
    skills_config: NotRequired[SkillsConfig]
    content_refs: NotRequired[list[ContentRef]]
    relations: NotRequired[list[Relation]]
    collaboration: NotRequired[Collaboration]
    extensions: NotRequired[dict[str, Any]]
    assertions: NotRequired[list[Assertion]]


SystemAuditAction: TypeAlias = Literal[
    "CLEARED", "SUPPRESSED", "WITHHELD", "OVERRIDDEN"
]


SystemAuditTargetKind: TypeAlias = Literal[
    "LINK", "ASSET", "TELLING"
]


class SystemAuditTarget(TypedDict):
    kind: SystemAuditTargetKind
    id: str


class SystemAuditActor(TypedDict):
    actor_id: str
    actor_type: str


class SystemAudit(TypedDict):
    message_type: NotRequired[Literal["system.audit"]]
    audit_id: str
    action: SystemAuditAction
    target: SystemAuditTarget
    actor: SystemAuditActor
    reason: NotRequired[str]
    recorded_at: str


TellingEventMessageType: TypeAlias = Literal[
    "telling.started", "telling.ended", "telling.exposed"
]


TellingEventTransformType: TypeAlias = Literal[
    "CROP", "TRIM", "CAPTION_BURN"
]


class TellingEventTransformAppliedBy(TypedDict):
    actor_id: str
    actor_type: str


class TellingEventTransform(TypedDict):
    transform_type: TellingEventTransformType | str
    params: NotRequired[dict[str, Any]]
    applied_by: TellingEventTransformAppliedBy
    applied_at: str


class TellingEvent(TypedDict):
    message_type: TellingEventMessageType
    telling_id: str
    link_id: str
    exposure_start: NotRequired[str]
    exposure_end: NotRequired[str]
    scheduled_start: NotRequired[str]
    extensions: NotRequired[dict[str, Any]]
    transforms: NotRequired[list[TellingEventTransform]]


class StoryState(TypedDict):
    story_id: str
    slug: str
    headline: str
    story_type: StoryType
    tags: NotRequired[list[StoryTag] | None]
    lifecycle: NotRequired[Lifecycle | None]
    newsroom_id: NotRequired[str | None]
    story_owner: NotRequired[str | dict[str, Any] | None]
    priority: NotRequired[Priority | None]
    premise: NotRequired[Premise | None]
    compliance: NotRequired[list[ComplianceFlag] | None]
    editorial_gates: NotRequired[list[EditorialGate] | None]
    story_meaning: NotRequired[StoryMeaning | None]
    government_approval: NotRequired[GovernmentApproval | None]
    editorial_source: NotRequired[list[EditorialSourceEntry] | None]
    assets: NotRequired[list[Asset] | None]
    skills_config: NotRequired[SkillsConfig | None]
    content_refs: NotRequired[list[ContentRef] | None]
    relations: NotRequired[list[Relation] | None]
    collaboration: NotRequired[Collaboration | None]
    extensions: NotRequired[dict[str, Any] | None]
    assertions: NotRequired[list[Assertion] | None]
