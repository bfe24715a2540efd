namespace GrainKeeper.Contracts.Monitoring;

/// <summary>A condition of a server that needs the operator.</summary>
/// <param name="Kind">What it concerns. Code decides by this, never by the texts.</param>
/// <param name="Text">The condition, without a final period.</param>
/// <param name="Remedy">What the operator should do, likewise.</param>
[GenerateSerializer, Immutable, Alias("gk.Problem")]
internal sealed record Problem(
    [property: Id(0)] ProblemKind Kind, [property: Id(1)] string Text, [property: Id(2)] string Remedy)
{
    private const string Separator = ". ";

    /// <summary>Returns the line for logs, health reports and peers.</summary>
    public override string ToString() => Text + Separator + Remedy;
}

/// <summary>The kinds of <see cref="Problem"/>. The values are sent between servers.</summary>
internal enum ProblemKind
{
    /// <summary>No kind.</summary>
    Unknown = 0,

    /// <summary>The disk is nearly full.</summary>
    DiskSpace = 1,

    /// <summary>The ensemble has little capacity for more data.</summary>
    Capacity = 2,

    /// <summary>Clients send more requests than the server can process.</summary>
    Overload = 3,

    /// <summary>Threads of the pool are blocked.</summary>
    BlockedThreads = 4,

    /// <summary>A certificate or revocation list is invalid, or expires soon.</summary>
    Certificate = 5,

    /// <summary>The stored server list overrides configured addresses.</summary>
    ServerList = 6,
}
