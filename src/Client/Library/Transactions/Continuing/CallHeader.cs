using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using GrainKeeper.Core.AtomicCommit.Programs;

namespace GrainKeeper.Client.Transactions.Continuing;

/// <summary>
/// The text of a <see cref="CallRequest"/>: <c>SENDER;NUMBER;FAILED,…;KEY=RECORD,…[;SEPARATE,…]</c>.
/// Later versions may append fields.
/// </summary>
internal static class CallHeader
{
    /// <summary>The number of hexadecimal digits of an <see cref="OpenCall.Key"/>.</summary>
    public const int KeyLength = 12;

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

    public static bool IsKey(string text) => text.Length == KeyLength && text.All(char.IsAsciiHexDigitLower);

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

/// <summary>What a transport knows about the request that joins a transaction.</summary>
/// <param name="Header">The text of <see cref="CallHeader"/>; null if the caller has sent none.</param>
/// <param name="Service">The name of the program, alike in all its instances.</param>
/// <param name="Identity">Is the same object for each join of one request.</param>
internal sealed record IncomingRequest(string? Header, string Service, object Identity)
{
    /// <summary>Whether the work includes the response. Otherwise a lazy result may still use the connection.</summary>
    public bool EndsWithWork { get; init; }

    /// <summary>The key of its branch, if that does not continue, and the caller numbers its requests.</summary>
    public string? SeparateKey { get; private set; }

    /// <summary>Returns the <see cref="OpenCall.Key"/> of a branch that has enlisted its connection, if any.</summary>
    public static string KeyOf(string service, TransactionBuilder branch)
    {
        // Instances may reach their database under different names.
        var name = $"{service}\n{(branch.Enlisted?.Resources is [var first, ..] ? first.DatabaseId : null)}";
        return Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(name)))[..CallHeader.KeyLength];
    }

    /// <summary>Notes a branch that does not continue. Refuses it if it would miss an earlier call that does.</summary>
    public void AdmitSeparate(TransactionBuilder branch)
    {
        SeparateKey = Header is null ? null : KeyOf(Service, branch);
        if (Header?.Contains('=', StringComparison.Ordinal) == true
            && CallHeader.TryParse(Header)?.Open.ContainsKey(SeparateKey!) == true)
        {
            throw new JoinFailedException(JoinFailure.Separate);
        }
    }
}
