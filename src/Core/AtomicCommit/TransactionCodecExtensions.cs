using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.AtomicCommit.PaxosCommit;

namespace GrainKeeper.Core.AtomicCommit;

/// <summary>Reads the fields that <see cref="TransactionWriterExtensions"/> writes, and checks the limits of each.</summary>
internal static class TransactionReaderExtensions
{
    public static ReadOnlyMemory<byte> Payload(this ref FixedWidthReader r, string field) => r.Bytes(field, TransactionRequest.MaxPayload);

    public static string Reason(this ref FixedWidthReader r) => r.Text("reason", TransactionVote.MaxReasonLength * 3) is { Length: <= TransactionVote.MaxReasonLength } reason
        ? reason
        : throw r.CreateError("reason", $"more than {TransactionVote.MaxReasonLength} characters");

    public static TransactionId Id(this ref FixedWidthReader r) => new TransactionId(
        r.Text("home", TransactionId.MaxHomeLength, NameCache.Find),
        r.Long("incarnation"),
        r.Long("sequence")).Demand();

    public static TransactionRole Role(this ref FixedWidthReader r)
    {
        var kind = (TransactionRoleKind)r.Byte("party");
        switch (kind)
        {
            case TransactionRoleKind.Participant:
                return AtomicCommit.TransactionRole.Of(r.Participant());
            case TransactionRoleKind.Coordinator or TransactionRoleKind.Acceptor or TransactionRoleKind.Leader:
                var number = r.Byte("party's number");
                var fits = kind == TransactionRoleKind.Coordinator ? number == 0 : number is >= 1 and <= TransactionDescriptor.MaxAcceptors;
                return fits ? new TransactionRole(kind, default, number) : throw r.CreateError("party's number", $"{number} of {kind}");
            default:
                throw r.CreateError("party", $"{(int)kind} is unknown");
        }
    }

    public static TransactionDescriptor Descriptor(this ref FixedWidthReader r)
    {
        var protocol = (CommitProtocol)r.Byte("protocol");
        var acceptors = r.Byte("acceptors");
        var sizes = r.Byte("sites");
        var sites = new int[sizes & ~TransactionWriterExtensions.LongSites];
        if (sites.Length > TransactionDescriptor.MaxAcceptors)
        {
            throw r.CreateError("sites", $"{sites.Length} of them, at most {TransactionDescriptor.MaxAcceptors}");
        }

        for (var i = 0; i < sites.Length; i++)
        {
            sites[i] = (sizes & TransactionWriterExtensions.LongSites) != 0 ? r.Short("site") : r.Byte("site");
        }

        var count = r.Byte("participants");
        if (count is < 1 or > TransactionDescriptor.MaxParticipants)
        {
            throw r.CreateError("participants", $"{count} of them, 1 to {TransactionDescriptor.MaxParticipants} are allowed");
        }

        var participants = new ParticipantId[count];
        for (var i = 0; i < count; i++)
        {
            participants[i] = r.Participant();
        }

        return new TransactionDescriptor(protocol, participants, acceptors) { Sites = sites }.Demand();
    }

    public static Decision Decision(this ref FixedWidthReader r) => (Decision)r.Byte("decision") switch
    {
        AtomicCommit.Decision.Commit => AtomicCommit.Decision.Commit,
        AtomicCommit.Decision.Abort => AtomicCommit.Decision.Abort,
        var other => throw r.CreateError("decision", $"{(int)other} is unknown"),
    };

    public static TransactionVote Vote(this ref FixedWidthReader r)
    {
        var kind = (VoteKind)r.Byte("vote");
        var reason = r.Reason();
        return kind is VoteKind.Yes or VoteKind.No or VoteKind.ReadOnly ? new TransactionVote(kind, reason) : throw r.CreateError("vote", $"{(int)kind} is unknown");
    }

    public static Ballot Ballot(this ref FixedWidthReader r)
    {
        var ballot = new Ballot(r.Int("round"), r.Byte("leader"), r.Long("ballot's incarnation"));
        return ballot.IsValid ? ballot : throw r.CreateError("ballot", $"{ballot} is invalid");
    }

    public static AcceptedVote[] Votes(this ref FixedWidthReader r, int atLeast)
    {
        var count = r.Byte("votes");
        if (count < atLeast || count > TransactionDescriptor.MaxParticipants)
        {
            throw r.CreateError("votes", $"{count} of them, {atLeast} to {TransactionDescriptor.MaxParticipants} are allowed");
        }

        var votes = new AcceptedVote[count];
        for (var i = 0; i < count; i++)
        {
            var participant = r.Byte("instance");
            votes[i] = participant < TransactionDescriptor.MaxParticipants
                ? new AcceptedVote(participant, r.Ballot(), r.Bool("value"))
                : throw r.CreateError("instance", $"{participant}, at most {TransactionDescriptor.MaxParticipants - 1}");
        }

        return votes;
    }

    private static ParticipantId Participant(this ref FixedWidthReader r)
    {
        var id = new ParticipantId(r.Text("participant", ParticipantId.MaxLength, NameCache.Find));
        return id.IsValid ? id : throw r.CreateError("participant", $"'{id}' is not allowed");
    }
}

/// <summary>Writes the fields that the messages and records of atomic commit have in common.</summary>
internal static class TransactionWriterExtensions
{
    /// <summary>
    /// A flag in the count of <see cref="TransactionDescriptor.Sites"/>. If it is set, each server id takes two bytes,
    /// because at least one id is outside 1 to 255.
    /// </summary>
    public const int LongSites = 0x80;

    public static void Id(this ref FixedWidthWriter w, TransactionId id)
    {
        w.Text(id.Home);
        w.Long(id.Incarnation);
        w.Long(id.Sequence);
    }

    public static void Role(this ref FixedWidthWriter w, TransactionRole transactionRole)
    {
        w.Byte((int)transactionRole.Kind);
        if (transactionRole.Kind == TransactionRoleKind.Participant)
        {
            w.Text(transactionRole.Participant.Name);
        }
        else
        {
            w.Byte(transactionRole.Number);
        }
    }

    public static void Descriptor(this ref FixedWidthWriter w, TransactionDescriptor terms)
    {
        w.Byte((int)terms.Protocol);
        w.Byte(terms.Acceptors);
        var isLong = terms.Sites.Any(s => s is < 1 or > byte.MaxValue);
        w.Byte(terms.Sites.Count | (isLong ? LongSites : 0));
        foreach (var site in terms.Sites)
        {
            if (isLong)
            {
                w.Short(site);
            }
            else
            {
                w.Byte(site);
            }
        }

        w.Byte(terms.Participants.Count);
        foreach (var participant in terms.Participants)
        {
            w.Text(participant.Name);
        }
    }

    public static void Ballot(this ref FixedWidthWriter w, Ballot ballot)
    {
        w.Int(ballot.Round);
        w.Byte(ballot.Leader);
        w.Long(ballot.Incarnation);
    }

    public static void Votes(this ref FixedWidthWriter w, IReadOnlyList<AcceptedVote> votes)
    {
        w.Byte(votes.Count);
        foreach (var vote in votes)
        {
            w.Byte(vote.Participant);
            w.Ballot(vote.Ballot);
            w.Bool(vote.Prepared);
        }
    }
}
