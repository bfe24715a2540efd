using GrainKeeper.Common;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Replica;

namespace GrainKeeper.Core.Standby;

/// <summary>Tracks the age of a standby's copy of a tree. The leader measures the age and reports it to its learners, so that the next leader knows it. All times are monotonic ms of this server, or null if they are unknown.</summary>
internal sealed class CopyAges
{
    /// <summary>
    /// A time that the leader reports replaces a known time only if the reported age is below this limit, in ms. Otherwise clock drift would accumulate
    /// while the active ensemble is unreachable.
    /// </summary>
    private const int MaxAge = 5_000;

    private long? _reportedPass;

    /// <summary>The latest time such that the standby has all writes that the active ensemble acknowledged before it.</summary>
    public long? CompleteAt { get; private set; }

    /// <summary>The time of the last response from the active ensemble.</summary>
    public long? ContactAt { get; private set; }

    /// <summary>The time of the last full copy of the tree. Other trees may lack transactions from before that time.</summary>
    public long? CopiedAt { get; private set; }

    /// <summary>The last time that a transaction was copied although another tree lacked a record on which it depends.</summary>
    public long? PassedAt { get; private set; }

    /// <summary>Whether the other ensemble last answered that it has left the pair. It obeys no lease then.</summary>
    public bool IsAbandoned { get; private set; }

    /// <summary>Whether the leader last stated that it has no <see cref="FullCopyMark"/>.</summary>
    public bool IsLeaderUnmarked { get; private set; }

    /// <summary>Converts a time to this server's wall clock, in ms; 0 for null.</summary>
    public static long WallOf(long? monotonic, Now now) => monotonic is { } at ? now.Wall - (now.Monotonic - at) : 0;

    /// <summary>Clears all times. Called when a new generation begins.</summary>
    public void Reset() => (CompleteAt, ContactAt, CopiedAt, PassedAt, IsAbandoned) = (null, null, null, null, false);

    /// <summary>Merges the times that the leader's copier has measured.</summary>
    public void Update(StandbyCopier copier)
    {
        (CompleteAt, ContactAt) = (Latest(CompleteAt, copier.CompleteAt), Latest(ContactAt, copier.ContactAt));
        (CopiedAt, PassedAt) = (Latest(CopiedAt, copier.CopiedAt), Latest(PassedAt, copier.PassedAt));
        IsAbandoned = copier.IsAbandoned ?? IsAbandoned;
    }

    /// <summary>On a leader with a mark from before its start: passes that mark on to its learners.</summary>
    public void AssumeOvertaking(long now) => PassedAt ??= CompleteAt is null && CopiedAt is null ? now : null;

    /// <summary>Reports a new <see cref="PassedAt"/> to the host, and returns whether there was one.</summary>
    public bool ReportOvertaking(List<Effect> effects)
    {
        if (PassedAt is not { } at || at == _reportedPass)
        {
            return false;
        }

        _reportedPass = at;
        effects.Add(new ReplicaEffect.TreeOvertook(at));
        return true;
    }

    /// <summary>Writes the message to the learners.</summary>
    public void Write(CompactWriter writer, Now now, bool isMarked)
    {
        writer.Fixed64(WallOf(CompleteAt, now));
        foreach (var at in new[] { CompleteAt, ContactAt, CopiedAt, PassedAt })
        {
            writer.Fixed64(at is { } known ? now.Monotonic - known : -1);
        }

        writer.Byte(IsAbandoned ? (byte)1 : (byte)0);
        writer.Byte(isMarked ? (byte)1 : (byte)0);
    }

    /// <summary>Reads the leader's message. The message may be delayed and the servers' clocks may differ, so <see cref="CompleteAt"/> uses the greater of the reported age and the age by the wall clock.</summary>
    /// <exception cref="FormatException">The message is malformed.</exception>
    public void Read(CompactReader reader, Now now)
    {
        var completeUntil = reader.Fixed64("time");
        var (complete, contact, copied, passed) = (reader.Fixed64("age"), reader.Fixed64("age"), reader.Fixed64("age"), reader.Fixed64("age"));
        if (IsNews(CompleteAt, complete))
        {
            // Add an eighth to the age as a margin for clock drift: over the whole age, the leader's clock may have run 5 % slow, and this server's clock
            // 5 % fast.
            var age = Math.Max(complete, now.Wall - completeUntil);
            CompleteAt = Latest(CompleteAt, now.Monotonic - age - (age / 8));
        }

        ContactAt = IsNews(ContactAt, contact) ? Latest(ContactAt, now.Monotonic - contact) : ContactAt;
        CopiedAt = IsNews(CopiedAt, copied) ? Latest(CopiedAt, now.Monotonic - copied) : CopiedAt;
        PassedAt = IsNews(PassedAt, passed) ? Latest(PassedAt, now.Monotonic - passed) : PassedAt;

        IsAbandoned = reader.Remaining > 0 ? reader.Byte("flag") != 0 : IsAbandoned;
        IsLeaderUnmarked = reader.Remaining > 0 && reader.Byte("mark") == 0;
    }

    private static bool IsNews(long? known, long age) => age >= 0 && (known is null || age < MaxAge);

    private static long? Latest(long? a, long? b) => a is null || b > a ? b : a;
}
