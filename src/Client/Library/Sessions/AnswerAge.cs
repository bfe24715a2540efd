using System.Buffers.Binary;

namespace GrainKeeper.Client.Sessions;

/// <summary>
/// Computes the maximum staleness of reads from a server of a standby ensemble, from the ages that the server reports
/// in its answers to pings. It does not compare the clocks of different machines.
/// </summary>
internal sealed class AnswerAge(TimeProvider time)
{
    private (long AskedAt, TimeSpan Before)? _known;

    /// <summary>The maximum age of an answer that arrives now; null if it is unknown.</summary>
    internal TimeSpan? Current => _known is var (askedAt, before) ? time.GetElapsedTime(askedAt) + before : null;

    /// <summary>
    /// Processes the answer to a ping. Only servers of a standby ensemble include the age of their copy of the tree, in
    /// milliseconds. A negative value means that the age is unknown.
    /// </summary>
    internal void Answered(long askedAt, ReadOnlySpan<byte> body)
    {
        if (body.Length == sizeof(long))
        {
            var age = BinaryPrimitives.ReadInt64BigEndian(body);
            _known = age >= 0 ? (askedAt, TimeSpan.FromMilliseconds(Math.Min(age, int.MaxValue))) : null;
        }
    }
}
