namespace GrainKeeper.Silo.Configuration;

/// <summary>The storage of Orleans' membership table.</summary>
/// <param name="Kind">The kind of storage.</param>
/// <param name="ConnectionString">The connection string of the store; null for <see cref="ClusteringKind.Static"/>. A secret: it may contain a password.</param>
public sealed record ClusteringOptions(ClusteringKind Kind, string? ConnectionString = null)
{
    /// <summary>Returns only the kind, because the connection string is a secret.</summary>
    public override string ToString() => Kind.ToString();
}
