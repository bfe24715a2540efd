using GrainKeeper.Core.Wire;

namespace GrainKeeper.Core.Replica.Standby;

/// <summary>How old the copy of a standby's tree is. The leader measures it and reports it to its learners, so the next leader knows it. All times are monotonic ms of this server, or null if they are unknown.</summary>
internal sealed class CopyAges
{
    /// <summary>The leader's messages change what this server knows only up to this age, in ms. Otherwise a difference in the speed of the clocks would add up while there is no contact.</summary>
    private const int MaxAge = 5_000;

    /// <summary>The last moment before which everything acknowledged by the active ensemble is here.</summary>
    public long? CompleteAt { get; private set; }

    /// <summary>The last answer of the active ensemble.</summary>
    public long? ContactAt { get; private set; }

    /// <summary>The last copy of the whole tree. Other trees may lack something from before that moment.</summary>
    public long? CopiedAt { get; private set; }

    /// <summary>The last transaction that was copied although another tree lacked its record.</summary>
    public long? PassedAt { get; private set; }

    /// <summary>Converts a time to this server's wall clock, in ms; 0 for null.</summary>
    public static long WallOf(long? monotonic, Now now) => monotonic is { } at ? now.Wall - (now.Monotonic - at) : 0;

    /// <summary>Forgets everything, because a generation begins.</summary>
    public void Reset() => (CompleteAt, ContactAt, CopiedAt, PassedAt) = (null, null, null, null);

    /// <summary>Adds what the leader has measured.</summary>
    public void Update(StandbyCopier copier)
    {
        (CompleteAt, ContactAt) = (Latest(CompleteAt, copier.CompleteAt), Latest(ContactAt, copier.ContactAt));
        (CopiedAt, PassedAt) = (Latest(CopiedAt, copier.CopiedAt), Latest(PassedAt, copier.PassedAt));
    }

    /// <summary>Writes the message to the learners.</summary>
    public void Write(CompactWriter writer, Now now)
    {
        writer.Fixed64(WallOf(CompleteAt, now));
        foreach (var at in new[] { CompleteAt, ContactAt, CopiedAt, PassedAt })
        {
            writer.Fixed64(at is { } known ? now.Monotonic - known : -1);
        }
    }

    /// <summary>Reads the leader's message. It may be late, and the servers' clocks may differ: the greater age counts.</summary>
    /// <exception cref="FormatException">The message is malformed.</exception>
    public void Read(CompactReader reader, Now now)
    {
        var completeUntil = reader.Fixed64("time");
        var (complete, contact, copied, passed) = (reader.Fixed64("age"), reader.Fixed64("age"), reader.Fixed64("age"), reader.Fixed64("age"));
        if (IsNews(CompleteAt, complete))
        {
            // The leader's clock may be 5 % slow, and this one 5 % fast, for the whole age.
            var age = Math.Max(complete, now.Wall - completeUntil);
            CompleteAt = Latest(CompleteAt, now.Monotonic - age - (age / 8));
        }

        ContactAt = IsNews(ContactAt, contact) ? Latest(ContactAt, now.Monotonic - contact) : ContactAt;
        CopiedAt = IsNews(CopiedAt, copied) ? Latest(CopiedAt, now.Monotonic - copied) : CopiedAt;
        PassedAt = IsNews(PassedAt, passed) ? Latest(PassedAt, now.Monotonic - passed) : PassedAt;
    }

    private static bool IsNews(long? known, long age) => age >= 0 && (known is null || age < MaxAge);

    private static long? Latest(long? a, long? b) => a is null || b > a ? b : a;
}
