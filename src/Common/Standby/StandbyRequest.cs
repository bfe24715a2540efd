using GrainKeeper.Common.Calls;
using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Common.Standby;

/// <summary>An operation on a pair of ensembles (an active one and its standby). It is sent to one server's replica of a tree.</summary>
internal enum StandbyAction
{
    /// <summary>Only return the report. Needs no permission.</summary>
    None = 0,

    /// <summary>Replace the stored record that describes the pair. Sent to the leader of the root tree.</summary>
    SetRecord = 1,

    /// <summary>Make the standby active without losing acknowledged writes. Sent to the leader of the active ensemble's root tree.</summary>
    Switch = 2,

    /// <summary>Prepare a promotion by asking a server for its consent (a ticket). Sent to the root tree's replica on each server of the standby.</summary>
    GiveTicket = 3,

    /// <summary>Promote the standby after the active ensemble was stopped. Sent to the root tree's replica on each server that has issued a ticket.</summary>
    Promote = 4,

    /// <summary>Between servers: close a tree for a switch.</summary>
    Close = 5,

    /// <summary>Between servers: open a tree again after a failed switch.</summary>
    Reopen = 6,

    /// <summary>Between servers: confirm that a switch has failed. Sent to the leader of the root tree.</summary>
    ConfirmFailed = 7,

    /// <summary>Like <see cref="Promote"/>, but without the administrator's statement that the active ensemble is stopped. The leases of that ensemble must have expired.</summary>
    PromoteAfterLease = 8,

    /// <summary>Only check the administrator's rights.</summary>
    Authorize = 9,

    /// <summary>Leave the pair with the given number. Sent to the leader of the root tree.</summary>
    LeavePair = 10,

    /// <summary>Change the server list of a detached standby. Sent to the leader of the root tree.</summary>
    Reconfigure = 11,

    /// <summary>
    /// State that the operator has not accepted mixed trees, and refuse if a server has such. Sent to the root tree's
    /// replica on each server before a promotion, and after a detachment.
    /// </summary>
    HoldCopies = 12,

    /// <summary>Between servers: check a tree of a detached standby, and end its copying. Sent to its leader.</summary>
    Seal = 13,

    /// <summary>Let the mixed trees of a promoted ensemble serve. Sent to the leader of the root tree.</summary>
    AcceptTrees = 14,
}

/// <summary>A request about a pair of ensembles. Only the administrator, or a server of the pair, may change anything.</summary>
internal sealed record StandbyRequest
{
    /// <summary>What to do.</summary>
    public StandbyAction Action { get; init; }

    /// <summary>The number of the switch or of the promotion.</summary>
    public long Number { get; init; }

    /// <summary>
    /// For <see cref="StandbyAction.Promote"/>: the generation to begin. For <see cref="StandbyAction.LeavePair"/>:
    /// the number of the other ensemble's unknown promotions.
    /// </summary>
    public int Generation { get; init; }

    /// <summary>For <see cref="StandbyAction.SetRecord"/>: the encoded record; empty ends the pair.</summary>
    public byte[] Record { get; init; } = [];

    /// <summary>The administrator's proofs of identity.</summary>
    public TransactionProof[] Proofs { get; init; } = [];

    /// <summary>Between servers: a signature with the key of the pair.</summary>
    public byte[] Signature { get; init; } = [];

    /// <summary>For <see cref="StandbyAction.LeavePair"/>: the role that the ensemble must have now.</summary>
    public PairRole From { get; init; }

    /// <summary>For <see cref="StandbyAction.LeavePair"/>: its next role.</summary>
    public PairRole To { get; init; }

    /// <summary>For <see cref="StandbyAction.Reconfigure"/>: the servers to add or change.</summary>
    public byte[] Joining { get; init; } = [];

    /// <summary>For <see cref="StandbyAction.Reconfigure"/>: the servers to remove.</summary>
    public byte[] Leaving { get; init; } = [];

    /// <summary>For <see cref="StandbyAction.Reconfigure"/>: the complete list, in place of the other two.</summary>
    public byte[] Members { get; init; } = [];

    /// <summary>For <see cref="StandbyAction.LeavePair"/>: whether the standby has left or is stopped.</summary>
    public bool IsStated { get; init; }

    /// <summary>Encodes the request.</summary>
    public byte[] Encode()
    {
        var writer = new CallWriter();
        writer.Int((int)Action);
        writer.Long(Number);
        writer.Int(Generation);
        writer.Bytes(Record);
        writer.Records(Proofs, TransactionCallCodec.Write);
        writer.Bytes(Signature);
        writer.Int((int)From);
        writer.Int((int)To);
        writer.Bytes(Joining);
        writer.Bytes(Leaving);
        writer.Bytes(Members);
        writer.Bool(IsStated);
        return writer.Written.ToArray();
    }

    /// <summary>Decodes a request.</summary>
    /// <exception cref="FormatException">The bytes are not a request.</exception>
    public static StandbyRequest Decode(ReadOnlySpan<byte> input)
    {
        var reader = new CallReader(input);
        return new StandbyRequest
        {
            Action = (StandbyAction)reader.Int(),
            Number = reader.Long(),
            Generation = reader.Int(),
            Record = reader.Bytes(),
            Proofs = reader.Records(TransactionCallCodec.ReadProof),
            Signature = reader.Bytes(),
            From = (PairRole)reader.Int(),
            To = (PairRole)reader.Int(),
            Joining = reader.Bytes(),
            Leaving = reader.Bytes(),
            Members = reader.Bytes(),
            IsStated = reader.Bool(),
        };
    }

    /// <summary>Returns the action, without secrets.</summary>
    public override string ToString() => Action.ToString();
}

/// <summary>The response to a <see cref="StandbyRequest"/>: one server's view of the pair, in one tree.</summary>
internal sealed record StandbyReport
{
    /// <summary>Why the request was refused, and the remedy; empty if it was carried out.</summary>
    public string Refusal { get; init; } = string.Empty;

    /// <summary>The server.</summary>
    public int Server { get; init; }

    /// <summary>Whether the server leads the tree and has a quorum.</summary>
    public bool Leads { get; init; }

    /// <summary>Whether the server serves clients in the tree.</summary>
    public bool Serves { get; init; }

    /// <summary>The number of the pair; 0 if the ensemble belongs to no pair.</summary>
    public long Pair { get; init; }

    /// <summary>The generation.</summary>
    public int Generation { get; init; }

    /// <summary>Whether this ensemble is active. Also true if it belongs to no pair.</summary>
    public bool IsActive { get; init; }

    /// <summary>Whether the standby has caught up at least once.</summary>
    public bool IsComplete { get; init; }

    /// <summary>The name of this ensemble in the pair.</summary>
    public string Name { get; init; } = string.Empty;

    /// <summary>The name of the other ensemble.</summary>
    public string RemoteName { get; init; } = string.Empty;

    /// <summary>The <c>clusterId</c> of the other ensemble.</summary>
    public string RemoteClusterId { get; init; } = string.Empty;

    /// <summary>Whether the addresses of the other ensemble use TLS.</summary>
    public bool RemoteUsesTls { get; init; }

    /// <summary>The addresses of the other ensemble.</summary>
    public string[] RemoteServers { get; init; } = [];

    /// <summary>The last committed transaction.</summary>
    public long LastCommitted { get; init; }

    /// <summary>On the standby's leader: the last transaction that the active ensemble has reported.</summary>
    public long RemoteCommitted { get; init; }

    /// <summary>On the standby's leader: the last measured replication lag in ms, which is the time until a write of the active ensemble reaches the standby; −1 if unknown. The root tree reports the lag of the slowest tree.</summary>
    public long Delay { get; init; } = -1;

    /// <summary>On the standby's leader: the standby has all writes that were acknowledged before this time, in ms since the Unix epoch by this server's clock; 0 if unknown. The root tree reports a time that holds for all trees.</summary>
    public long CompleteUntil { get; init; }

    /// <summary>Why <see cref="CompleteUntil"/> is unknown, or only the last stored value; empty if it is current.</summary>
    public string Incomplete { get; init; } = string.Empty;

    /// <summary>On the standby's leader: the time of the last response from the active ensemble; 0 if no contact is known.</summary>
    public long LastContact { get; init; }

    /// <summary>Milliseconds since <see cref="LastContact"/>; −1 if no contact is known.</summary>
    public long ContactAge { get; init; } = -1;

    /// <summary>
    /// The last time, in ms since the Unix epoch, of an event that can make the standby's trees inconsistent with each other; 0 if none is known.
    /// Such an event is a full copy of the tree, or the copy of a transaction that depends on a record that another tree still lacked.
    /// </summary>
    public long CopiedAt { get; init; }

    /// <summary>Why transactions that span several trees may be partially applied after a promotion; empty if that cannot happen.</summary>
    public string Inconsistency { get; init; } = string.Empty;

    /// <summary>The lowest generation that this ensemble may begin by a promotion, as far as the server knows.</summary>
    public int NextGeneration { get; init; }

    /// <summary>On the active ensemble's leader: whether the standby is currently copying the tree.</summary>
    public bool IsStandbyConnected { get; init; }

    /// <summary>Why the ensemble's server list does not match the record of the pair, and the remedy; empty if it matches.</summary>
    public string ServerListProblem { get; init; } = string.Empty;

    /// <summary>Whether the copy of this tree has caught up with the active ensemble.</summary>
    public bool IsCaughtUp { get; init; }

    /// <summary>Whether the tree is closed for a switch.</summary>
    public bool IsClosed { get; init; }

    /// <summary>The current problem; empty if no problem exists.</summary>
    public string Problem { get; init; } = string.Empty;

    /// <summary>Whether the ensemble has nodes or trees of its own.</summary>
    public bool HasData { get; init; }

    /// <summary>The number of nodes of the tree.</summary>
    public long Nodes { get; init; }

    /// <summary>The number of sessions.</summary>
    public long Sessions { get; init; }

    /// <summary>The highest epoch that this server has accepted in any tree.</summary>
    public int HighestEpoch { get; init; }

    /// <summary>Whether all voting servers have equal votes, which a pair requires.</summary>
    public bool HasEqualVotes { get; init; }

    /// <summary>
    /// The lease duration of the active ensemble's servers in ms; 0 if leases are disabled. If the ensemble belongs to no pair, this is the value of
    /// <c>standby.lease</c>.
    /// </summary>
    public int Lease { get; init; }

    /// <summary>A random number that identifies the server's process. Reports from two different ensembles have different values.</summary>
    public long Process { get; init; }

    /// <summary>The role of the ensemble.</summary>
    public PairRole Role { get; init; }

    /// <summary>The time in ms for which a promotion must wait for leases; 0 if it cannot rely on them.</summary>
    public long LeaseWait { get; init; }

    /// <summary>Encodes the report.</summary>
    public byte[] Encode()
    {
        var writer = new CallWriter();
        writer.Text(Refusal);
        writer.Int(Server);
        writer.Bool(Leads);
        writer.Bool(Serves);
        writer.Long(Pair);
        writer.Int(Generation);
        writer.Bool(IsActive);
        writer.Bool(IsComplete);
        writer.Text(Name);
        writer.Text(RemoteName);
        writer.Text(RemoteClusterId);
        writer.Bool(RemoteUsesTls);
        writer.Texts(RemoteServers);
        writer.Long(LastCommitted);
        writer.Long(RemoteCommitted);
        writer.Long(Delay);
        writer.Long(CompleteUntil);
        writer.Long(LastContact);
        writer.Bool(IsCaughtUp);
        writer.Bool(IsClosed);
        writer.Text(Problem);
        writer.Bool(HasData);
        writer.Long(Sessions);
        writer.Int(HighestEpoch);
        writer.Bool(HasEqualVotes);
        writer.Int(Lease);
        writer.Text(Incomplete);
        writer.Long(ContactAge);
        writer.Long(CopiedAt);
        writer.Text(Inconsistency);
        writer.Int(NextGeneration);
        writer.Text(ServerListProblem);
        writer.Bool(IsStandbyConnected);
        writer.Long(Nodes);
        writer.Long(Process);
        writer.Int((int)Role);
        writer.Long(LeaseWait);
        return writer.Written.ToArray();
    }

    /// <summary>Decodes a report.</summary>
    /// <exception cref="FormatException">The bytes are not a report.</exception>
    public static StandbyReport Decode(ReadOnlySpan<byte> input)
    {
        var reader = new CallReader(input);
        return new StandbyReport
        {
            Refusal = reader.Text(),
            Server = reader.Int(),
            Leads = reader.Bool(),
            Serves = reader.Bool(),
            Pair = reader.Long(),
            Generation = reader.Int(),
            IsActive = reader.Bool(),
            IsComplete = reader.Bool(),
            Name = reader.Text(),
            RemoteName = reader.Text(),
            RemoteClusterId = reader.Text(),
            RemoteUsesTls = reader.Bool(),
            RemoteServers = reader.Texts(),
            LastCommitted = reader.Long(),
            RemoteCommitted = reader.Long(),
            Delay = reader.Long(),
            CompleteUntil = reader.Long(),
            LastContact = reader.Long(),
            IsCaughtUp = reader.Bool(),
            IsClosed = reader.Bool(),
            Problem = reader.Text(),
            HasData = reader.Bool(),
            Sessions = reader.Long(),
            HighestEpoch = reader.Int(),
            HasEqualVotes = reader.Bool(),
            Lease = reader.Int(),
            Incomplete = reader.Text(),
            ContactAge = reader.Long(),
            CopiedAt = reader.Long(),
            Inconsistency = reader.Text(),
            NextGeneration = reader.Int(),
            ServerListProblem = reader.Text(),
            IsStandbyConnected = reader.Bool(),
            Nodes = reader.Long(),
            Process = reader.Long(),
            Role = (PairRole)reader.Int(),
            LeaseWait = reader.Long(),
        };
    }
}
