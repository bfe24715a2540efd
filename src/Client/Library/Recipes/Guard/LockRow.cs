using System.Buffers.Binary;
using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Recipes;

/// <summary>A row of the <see cref="LockTable"/>.</summary>
/// <param name="Id">The lock.</param>
/// <param name="Holder">The holder's session and a random number, with 16 hexadecimal digits each.</param>
/// <param name="Origin">Identifies the servers and the tree that know this session.</param>
/// <param name="Time">The Unix time of the claim, plus <see cref="TimeOffset"/>.</param>
internal sealed record LockRow(string Id, string Holder, long Origin, long Time)
{
    /// <summary>Marks a row that names a session. Rows that 0.6.0 has stored lack it.</summary>
    internal const long TimeOffset = 1_000_000_000_000;

    /// <summary>Null for a row of 0.6.0.</summary>
    internal long? Session => Time < TimeOffset
        ? null
        : long.Parse(Holder.AsSpan(0, 16), NumberStyles.HexNumber, CultureInfo.InvariantCulture);

    /// <summary>Each attempt has another holder, so that a late one cannot restore a displaced claim.</summary>
    internal static LockRow Create(Holding held) => new(
        held.Guard.Id,
        $"{held.SessionId:x16}{ProgramContext.Random.NextInt64():x16}",
        OriginOf(held.Session.Options),
        Now(held.Session.Options));

    /// <returns>Null for a row that no client has written, and whose text must not enter a statement.</returns>
    internal static LockRow? Parse(string[] values) =>
        values is [var id, { Length: 32 } holder, var checks, var usedAt] && (id + holder).All(char.IsAsciiHexDigit)
        && long.TryParse(checks, CultureInfo.InvariantCulture, out var origin)
        && long.TryParse(usedAt, CultureInfo.InvariantCulture, out var time)
            ? new(id, holder, origin, time)
            : null;

    internal static long Now(GrainKeeperClientOptions options) =>
        TimeOffset + options.TimeProvider.GetUtcNow().ToUnixTimeSeconds();

    // Different ensembles often have the default ClusterId.
    internal static long OriginOf(GrainKeeperClientOptions options)
    {
        var servers = string.Join(',', options.Servers.Servers.Select(s => $"{s}").Order(StringComparer.Ordinal));
        var hash = SHA256.HashData(Encoding.UTF8.GetBytes($"{options.ClusterId} {options.Tree} {servers}"));
        return BinaryPrimitives.ReadInt64BigEndian(hash) >>> 8;
    }
}
