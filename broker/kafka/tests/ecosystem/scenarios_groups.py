"""Scenarios of the differential test: consumer groups, committed offsets and transactions."""

import struct

from peer import find, replaced, scenario
from test_protocol import string

MEMBER_ID_REQUIRED = 79
# The form of the ids that clients generate.
MEMBER = "AAAAAAAAQACAAAAAAAAAAQ"
# It does not expire during a scenario.
TIMEOUT_MS = 300_000
LONG_METADATA = {"long": "x" * 5000}


def join_request(p):
    subscription = struct.pack(">hi", 0, 1) + string(p.name) + struct.pack(">i", 0)
    timeouts = {"SessionTimeoutMs": TIMEOUT_MS, "RebalanceTimeoutMs": TIMEOUT_MS}
    protocols = {"ProtocolType": "consumer", "Protocols": [{"Name": "range", "Metadata": subscription}]}
    return {"GroupId": p.name, "MemberId": "", **timeouts, **protocols}


def join(p):
    """Join the group `name`, and return the fields that identify the member."""
    p.find_coordinator(0)
    joined = p.call("JoinGroup", 3, join_request(p))
    return {"GroupId": p.name, "GenerationId": joined["GenerationId"], "MemberId": joined["MemberId"]}


def sync_request(member):
    return {**member, "Assignments": [{"MemberId": member["MemberId"], "Assignment": struct.pack(">hii", 0, 0, 0)}]}


def stable_member(p):
    member = join(p)
    p.call("SyncGroup", 3, sync_request(member))
    return member


def wrong_member(p):
    return {"GenerationId": [9, -1], "MemberId": ["unknown", ""], "GroupId": [p.missing, ""]}


def offsets(p):
    partition = {"PartitionIndex": 0, "CommittedOffset": 1, "CommittedMetadata": "note"}
    return [{"Name": p.name, "Partitions": [partition]}]


def commit_request(p):
    p.find_coordinator(0)
    return {"GroupId": p.name, "GenerationIdOrMemberEpoch": -1, "MemberId": "", "Topics": offsets(p)}


def read_back(p, case):
    request = {"GroupId": p.name, "Topics": [{"Name": p.name, "PartitionIndexes": [0]}], "RequireStable": True}
    p.record(f"read {case} back", p.final("OffsetFetch", 7, request), ["CommittedOffset"])


@scenario("JoinGroup", "GenerationId", "ProtocolType", "ProtocolName", "Metadata")
def join_group(p):
    p.find_coordinator(0)
    request = join_request(p)
    wrong = {"GroupId": [""], "SessionTimeoutMs": [0, 2**31 - 1], "ProtocolType": [""], "Protocols": [[]]}
    first = p.vary(request, MemberId=["unknown"], **wrong)
    if first["ErrorCode"] == MEMBER_ID_REQUIRED:
        p.check("with its id", request, MemberId=first["MemberId"])
    p.check("another protocol type", request, ProtocolType="connect")
    p.check("a short session", request, GroupId=f"{p.name}-short", SessionTimeoutMs=1000)


@scenario("SyncGroup", "Assignment", "ProtocolType", "ProtocolName")
def sync_group(p):
    request = {**sync_request(join(p)), "ProtocolType": "consumer", "ProtocolName": "range"}
    p.vary(request, ProtocolName=p.since(5, "other"), **wrong_member(p))


@scenario("Heartbeat")
def heartbeat(p):
    p.vary(stable_member(p), **wrong_member(p))


@scenario("LeaveGroup")
def leave_group(p):
    member = stable_member(p)["MemberId"]
    request = {"GroupId": p.name, "MemberId": member, "Members": [{"MemberId": member}]}
    p.vary(request, MemberId=["unknown"], GroupId=[p.missing, ""])
    p.check("again", request)


@scenario("DescribeGroups", "GroupState", "ProtocolType", "ProtocolData", "MemberMetadata", "MemberAssignment")
def describe_groups(p):
    stable_member(p)
    p.vary({"Groups": [p.name]}, Groups=[[p.missing], []])


@scenario("ListGroups", "ProtocolType", "GroupState", "GroupType")
def list_groups(p):
    stable_member(p)
    filters = [{"StatesFilter": [state]} for state in p.since(4, "Stable", "stable", "Empty", "Nonsense")]
    for request in [{}, *filters, *({"TypesFilter": [kind]} for kind in p.since(5, "classic", "consumer"))]:
        response = p.final(p.api, p.version, request)
        p.record(str(request), {**response, "Groups": [g for g in response["Groups"] if g["GroupId"] == p.name]})


@scenario("DeleteGroups")
def delete_groups(p):
    p.create_topic()
    p.call("OffsetCommit", 8, commit_request(p))
    member, request = stable_member(p), {"GroupsNames": [p.name]}
    p.check("with a member", request)
    p.call("LeaveGroup", 2, {"GroupId": p.name, "MemberId": member["MemberId"]})
    p.vary(request, GroupsNames=[[p.missing]])
    read_back(p, "the deleted offset")


@scenario("OffsetCommit")
def offset_commit(p):
    p.create_topic([1000])
    request = commit_request(p)
    for offset in (1000, -1, -2, -99):
        p.check(f"offset {offset}", request, CommittedOffset=offset)
        read_back(p, f"offset {offset}")
    metadata = {**LONG_METADATA, "null": None, "not UTF-8": b"\xff"}
    p.vary(request, CommittedMetadata=metadata, Name=[p.missing], PartitionIndex=[1], GroupId=[""])
    member = stable_member(p)
    p.check("from outside while there is a member", request)
    for case, ahead in [("as a member", 0), ("in another generation", 1)]:
        p.check(case, request, MemberId=member["MemberId"], GenerationIdOrMemberEpoch=member["GenerationId"] + ahead)


@scenario("OffsetFetch", "CommittedOffset", "Metadata")
def offset_fetch(p):
    p.create_topic()
    for group in (p.name, ""):
        p.call("OffsetCommit", 8, {**commit_request(p), "GroupId": group})
    group = {"GroupId": p.name, "Topics": [{"Name": p.name, "PartitionIndexes": [0]}]}
    wrong = {"GroupId": [p.missing, ""], "Name": [p.missing], "PartitionIndexes": [[1]]}
    p.vary({**group, "Groups": [group]}, Topics=[[], *p.since(2, None)], **wrong)


@scenario("OffsetDelete")
def offset_delete(p):
    p.create_topic()
    p.call("OffsetCommit", 8, commit_request(p))
    request = {"GroupId": p.name, "Topics": [{"Name": p.name, "Partitions": [{"PartitionIndex": 0}]}]}
    p.vary(request, GroupId=[p.missing, ""], Name=[p.missing], PartitionIndex=[1])
    read_back(p, "the deleted offset")
    stable_member(p)
    p.check("of a subscribed topic", request)


def consumer_request(p):
    p.create_topic()
    p.find_coordinator(0)
    member = {"GroupId": p.name, "MemberId": MEMBER, "MemberEpoch": 0, "RebalanceTimeoutMs": TIMEOUT_MS}
    subscription = {"SubscribedTopicNames": [p.name], "SubscribedTopicRegex": None}
    return {**member, **subscription, "ServerAssignor": None, "TopicPartitions": []}


@scenario("ConsumerGroupHeartbeat")
def consumer_group_heartbeat(p):
    request = consumer_request(p)
    epoch = p.vary(request, GroupId=[""], ServerAssignor=["nonsense"], SubscribedTopicRegex=p.since(1, "("))[
        "MemberEpoch"
    ]
    p.check("a later epoch", request, MemberEpoch=epoch + 9)
    p.check("an unknown member", request, MemberEpoch=epoch, MemberId="unknown")
    commit = {**commit_request(p), "MemberId": MEMBER, "GenerationIdOrMemberEpoch": epoch}
    p.record("a commit", p.final("OffsetCommit", 9, commit))
    p.check("leaving", request, MemberEpoch=-1)


@scenario("ConsumerGroupDescribe", "MemberId", "SubscribedTopicNames")
def consumer_group_describe(p):
    p.call("ConsumerGroupHeartbeat", 0, consumer_request(p))
    p.vary({"GroupIds": [p.name]}, GroupIds=[[p.missing], [""]])


def init_producer(p):
    """Return the fields that identify a new transactional producer."""
    p.create_topic()
    p.find_coordinator(1)
    found = p.call("InitProducerId", 4, {"TransactionalId": p.name, "TransactionTimeoutMs": TIMEOUT_MS})
    return {"TransactionalId": p.name, "ProducerId": found["ProducerId"], "ProducerEpoch": found["ProducerEpoch"]}


def wrong_producer(p, prefix=""):
    wrong = {"TransactionalId": [p.missing, ""], "ProducerId": [2**40], "ProducerEpoch": [9]}
    return {prefix + name: values for name, values in wrong.items()}


def add_request(p, producer):
    topics = {"Topics": [{"Name": p.name, "Partitions": [0]}]}
    return {f"V3AndBelow{name}": value for name, value in {**producer, **topics}.items()}


def open_transaction(p):
    producer = init_producer(p)
    p.call("AddPartitionsToTxn", 3, add_request(p, producer))
    return producer


@scenario("InitProducerId", "ProducerEpoch")
def init_producer_id(p):
    p.find_coordinator(1)
    request = {"TransactionalId": p.name, "TransactionTimeoutMs": TIMEOUT_MS, "ProducerId": -1, "ProducerEpoch": -1}
    ids = {"null": None, "empty": "", "long": p.name + "x" * 512}
    producer = p.vary(request, TransactionalId=ids, TransactionTimeoutMs=[0, -1, 10**9])["ProducerId"]
    p.check("again", request)
    for case, epoch in p.since(3, ("a fenced epoch", 0), ("the current epoch", 1), ("its retry", 1)):
        p.check(case, request, ProducerId=producer, ProducerEpoch=epoch)


@scenario("AddPartitionsToTxn")
def add_partitions_to_txn(p):
    request = add_request(p, init_producer(p))
    p.vary(request, Name=[p.missing], Partitions=[[1], [0, 1]], **wrong_producer(p, "V3AndBelow"))


@scenario("AddOffsetsToTxn")
def add_offsets_to_txn(p):
    p.find_coordinator(0)
    p.vary({**init_producer(p), "GroupId": p.name}, **wrong_producer(p))


@scenario("TxnOffsetCommit")
def txn_offset_commit(p):
    p.find_coordinator(0)
    producer = init_producer(p)
    p.call("AddOffsetsToTxn", 3, {**producer, "GroupId": p.name})
    request = {**producer, "GroupId": p.name, "MemberId": "", "Topics": offsets(p)}
    wrong = {"Name": [p.missing], "PartitionIndex": [1], "ProducerEpoch": [9], "MemberId": p.since(3, "unknown")}
    p.vary(request, CommittedOffset=[0, -1], CommittedMetadata=LONG_METADATA, **wrong)
    p.check("beyond the end", request, CommittedOffset=1000)
    p.call("EndTxn", 5 if p.version >= 5 else 3, {**producer, "Committed": True})
    read_back(p, "the offset")


@scenario("EndTxn", "ProducerEpoch")
def end_txn(p):
    request = {**open_transaction(p), "Committed": True}
    p.vary(request, **wrong_producer(p))
    p.check("its retry", request)
    p.check("an abort after the commit", request, Committed=False)


@scenario("DescribeTransactions", "TransactionState", "TransactionTimeoutMs", "ProducerEpoch", "Topic", "Partitions")
def describe_transactions(p):
    open_transaction(p)
    p.vary({"TransactionalIds": [p.name]}, TransactionalIds=[[p.missing], [""], []])


@scenario("ListTransactions", "TransactionalId", "TransactionState", "UnknownStateFilters")
def list_transactions(p):
    request = {"StateFilters": [], "ProducerIdFilters": [open_transaction(p)["ProducerId"]], "DurationFilter": -1}
    p.vary(request, StateFilters=[["Ongoing"], ["Empty"], ["Nonsense"]], DurationFilter=p.since(1, 10**9))


def share_member(p):
    """Join the share group `name`, which reads one record, and return the member's heartbeat and the topic's id."""
    topic_id = p.create_topic([1000])
    p.find_coordinator(0)
    config = {"Name": "share.auto.offset.reset", "ConfigOperation": 0, "Value": "earliest"}
    group = {"ResourceType": 32, "ResourceName": p.name}
    p.call("IncrementalAlterConfigs", 1, {"Resources": [{**group, "Configs": [config]}]})
    describe = {"Resources": [{**group, "ConfigurationKeys": [config["Name"]]}]}
    p.until("DescribeConfigs", 4, describe, lambda response: "earliest" in find(response, "Value"))
    request = {"GroupId": p.name, "MemberId": MEMBER, "MemberEpoch": 0, "SubscribedTopicNames": [p.name]}
    p.until("ShareGroupHeartbeat", 1, request, lambda response: [0] in find(response, "Partitions"))
    return request, topic_id


def share_request(p, topic_id):
    topic = {"TopicId": topic_id, "Partitions": [{"PartitionIndex": 0, "AcknowledgementBatches": []}]}
    return {"GroupId": p.name, "MemberId": MEMBER, "ShareSessionEpoch": 0, "Topics": [topic]}


def share_fetch_request(p, topic_id):
    return {**share_request(p, topic_id), "MaxWaitMs": 500, "MinBytes": 1, "MaxRecords": 10, "BatchSize": 10}


def acquire(p, version, topic_id):
    """Open a share session, and return the response that has the record."""
    request = share_fetch_request(p, topic_id)
    return p.until("ShareFetch", version, request, lambda response: find(response, "FirstOffset"))


def leave_share_group(p, heartbeat):
    p.call("ShareGroupHeartbeat", 1, replaced(heartbeat, {"MemberEpoch": -1}))


@scenario("ShareGroupHeartbeat")
def share_group_heartbeat(p):
    request, _ = share_member(p)
    p.vary(request, GroupId=[""], MemberId=[""], MemberEpoch=[-2])
    p.check("an unknown member", request, MemberEpoch=1, MemberId="unknown")
    p.check("leaving", request, MemberEpoch=-1)


@scenario("ShareGroupDescribe", "MemberId", "SubscribedTopicNames", "GroupState")
def share_group_describe(p):
    share_member(p)
    p.vary({"GroupIds": [p.name]}, GroupIds=[[p.missing], [""]])


@scenario("ShareFetch", "FirstOffset", "LastOffset", "DeliveryCount")
def share_fetch(p):
    _, topic_id = share_member(p)
    request = share_fetch_request(p, topic_id)
    p.check("without a session", request, ShareSessionEpoch=1)
    p.record("the record", acquire(p, p.version, topic_id))
    p.check("a wrong epoch", request, ShareSessionEpoch=9)
    p.check("nothing is left", request, ShareSessionEpoch=1)
    p.check("closing", request, ShareSessionEpoch=-1)


@scenario("ShareAcknowledge")
def share_acknowledge(p):
    _, topic_id = share_member(p)
    request = share_request(p, topic_id)
    p.check("opening a session", request)
    acquire(p, 1, topic_id)
    cases = [("an unknown type", 0, 9), ("backwards", -1, 1), ("valid", 0, 1), ("again", 0, 1)]
    for epoch, (case, last, kind) in enumerate(cases, 1):
        ranges = [{"FirstOffset": 0, "LastOffset": last, "AcknowledgeTypes": [kind]}]
        p.check(case, request, ShareSessionEpoch=epoch, AcknowledgementBatches=ranges)


def share_offsets_request(p):
    topic = {"TopicName": p.name, "Partitions": [{"PartitionIndex": 0, "StartOffset": 1}]}
    return {"GroupId": p.name, "Topics": [topic]}


@scenario("AlterShareGroupOffsets")
def alter_share_group_offsets(p):
    (heartbeat, _), request = share_member(p), share_offsets_request(p)
    p.check("with a member", request)
    leave_share_group(p, heartbeat)
    p.vary(request, TopicName=[p.missing], PartitionIndex=[1], GroupId=[""])


@scenario("DescribeShareGroupOffsets", "StartOffset")
def describe_share_group_offsets(p):
    leave_share_group(p, share_member(p)[0])
    p.call("AlterShareGroupOffsets", 0, share_offsets_request(p))
    group = {"GroupId": p.name, "Topics": [{"TopicName": p.name, "Partitions": [0]}]}
    p.vary({"Groups": [group]}, Topics=[None], TopicName=[p.missing])


@scenario("DeleteShareGroupOffsets")
def delete_share_group_offsets(p):
    (heartbeat, _), request = share_member(p), {"GroupId": p.name, "Topics": [{"TopicName": p.name}]}
    p.check("with a member", request)
    leave_share_group(p, heartbeat)
    p.vary(request, TopicName=[p.missing], GroupId=[p.missing, ""])
