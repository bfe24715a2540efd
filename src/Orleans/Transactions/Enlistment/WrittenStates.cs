using System.Globalization;
using System.Text;
using System.Web;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>
/// The states that a transaction has prepared. The decision stores them as an xid: <c>ID TICKS</c>, followed by
/// <c>TYPE,KEY,NAME,SEQUENCE</c> for each state. Names are URL-encoded, so JSON needs no escapes. Before the prepare,
/// the record names the states in the same form, with zeros as the timestamp and the sequence numbers.
/// </summary>
/// <remarks>
/// A worker of 0.10.0 does not deliver the abort of states that are only named.
/// </remarks>
/// <param name="Id">Orleans' id of the transaction.</param>
/// <param name="Time">Its timestamp.</param>
/// <param name="States">The states.</param>
internal sealed record WrittenStates(Guid Id, DateTime Time, IReadOnlyList<WrittenState> States)
{
    /// <summary>The maximum length of all states of a transaction: half of a record.</summary>
    public const int MaxBytes = 16 * 1024;

    /// <summary>The same for a branch, whose vote carries its record, and has at most 4,096 characters.</summary>
    public const int MaxBytesInBranch = 2 * 1024;

    /// <exception cref="FormatException">The text has another form.</exception>
    public static WrittenStates Parse(string xid) => xid.Split(' ') is [var id, var ticks, .. var states]
        ? new(Guid.Parse(id), new DateTime(Number(ticks), DateTimeKind.Utc), [.. states.Select(ParseState)])
        : throw UnknownForm();

    /// <summary>Returns the maximum length of a state in an xid.</summary>
    public static int SizeOf(GrainId grain, string name) => Format(new(grain, name, long.MaxValue)).Length;

    /// <summary>Commits all states durably. Returns why one can never commit, or null.</summary>
    public async Task<string?> CommitAsync(Func<GrainId, IEnlistedGrain> find, bool isApplied)
    {
        var commits = States.Select(s => find(s.Grain).CommitAsync(s.Name, Id, Time, s.Sequence, isApplied));
        return (await Task.WhenAll(commits).ConfigureAwait(false)).FirstOrDefault(problem => problem is not null);
    }

    public override string ToString() =>
        string.Create(CultureInfo.InvariantCulture, $"{Id:N} {Time.Ticks}{string.Concat(States.Select(Format))}");

    private static string Format(WrittenState state)
    {
        var (type, key) = (Escape(state.Grain.Type.AsSpan()), Escape(state.Grain.Key.AsSpan()));
        var name = Escape(Encoding.UTF8.GetBytes(state.Name));
        return string.Create(CultureInfo.InvariantCulture, $" {type},{key},{name},{state.Sequence}");
    }

    private static WrittenState ParseState(string text) => text.Split(',') is [var type, var key, var name, var number]
        ? new(new GrainId(new GrainType(Unescape(type)), Unescape(key)), HttpUtility.UrlDecode(name), Number(number))
        : throw UnknownForm();

    private static string Escape(ReadOnlySpan<byte> name) =>
        HttpUtility.UrlEncode(name.ToArray()).Replace("+", "%20", StringComparison.Ordinal);

    private static IdSpan Unescape(string text) => new(HttpUtility.UrlDecodeToBytes(text));

    private static long Number(string text) => long.Parse(text, CultureInfo.InvariantCulture);

    private static FormatException UnknownForm() =>
        new("a later version has listed the grains of a transaction: upgrade this silo");
}

/// <summary>A state of a grain, and the sequence number of its prepared version.</summary>
internal readonly record struct WrittenState(GrainId Grain, string Name, long Sequence);
