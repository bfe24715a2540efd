using System.Globalization;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The text of a <see cref="CallRequest"/>: <c>SENDER;NUMBER;FAILED,…;KEY=RECORD,…[;SEPARATE,…]</c>.
/// Later versions may append fields.
/// </summary>
/// <remarks>
/// This is the header GrainKeeper-Request. It has a hash of the id of the caller's own record, the number of its
/// request, its last 32 failed requests, its open branches, and the keys of the other calls that may count, also those
/// of its own callers. A retry or hedge keeps the number. A key is a hash of the service's name and the database's
/// identity. A branch that begins without a database also has a key without an identity.
/// <para>The response has RECORD~CALL~KEY in GrainKeeper-Vote, for each database that the call has used.
/// GrainKeeper-Separate has the keys of branches that do not continue, and of all branches below the service. Other
/// transports carry no keys. There the caller computes them from the records in the votes, and refuses a second call
/// whose record has "follows". At its commit, each caller compares all its votes in this way.</para>
/// </remarks>
internal static class CallHeader
{
    private const int MaxLength = 8_192;

    public static string Format(CallRequest request) => string.Create(
        CultureInfo.InvariantCulture,
        $"{request.Sender:x};{request.Number};{string.Join(',', request.Failed)};"
            + $"{string.Join(',', request.Open.Select(open => $"{open.Key}={open.Value}"))}"
            + $"{(request.Separate.Count > 0 ? ";" : null)}{string.Join(',', request.Separate)}");

    /// <summary>Returns null if the text has another form.</summary>
    public static CallRequest? TryParse(string? text)
    {
        if (text is not { Length: <= MaxLength }
            || text.Split(';') is not [var from, var own, var lost, var known, .. var further]
            || KeysOf(further.FirstOrDefault()) is not { } separate
            || !long.TryParse(from, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var sender)
            || NumbersOf(own) is not [var number] || NumbersOf(lost) is not { Length: <= CallRequest.MaxFailed } failed)
        {
            return null;
        }

        var open = new Dictionary<string, string>(StringComparer.Ordinal);
        return known.Split(',', StringSplitOptions.RemoveEmptyEntries).All(each => each.Split('=') is [var key, var id]
            && IsKey(key) && CallToken.IsRecordName(id) && open.TryAdd(key, id))
            ? new(sender, number, failed, open) { Separate = separate }
            : null;
    }

    public static bool IsKey(string text) => text.Length == OpenCall.KeyLength && text.All(char.IsAsciiHexDigitLower);

    /// <summary>Parses keys between commas; null if the text has another form, or more keys than branches.</summary>
    public static string[]? KeysOf(string? text) =>
        (text ?? string.Empty).Split(',', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries)
            is { Length: <= BranchVote.MaxBranches } keys && keys.All(IsKey)
            ? keys
            : null;

    /// <summary>Parses positive numbers between commas; null if the text has another form.</summary>
    public static int[]? NumbersOf(string text)
    {
        var numbers = Array.ConvertAll(
            text.Split(',', StringSplitOptions.RemoveEmptyEntries),
            each => int.TryParse(each, NumberStyles.None, CultureInfo.InvariantCulture, out var number) ? number : 0);
        return numbers.Contains(0) ? null : numbers;
    }
}
