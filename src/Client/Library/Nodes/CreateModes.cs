using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client;

/// <summary>The values of <see cref="CreateMode"/>, for use without its namespace.</summary>
public static class CreateModes
{
    /// <inheritdoc cref="CreateMode.Persistent"/>
    public const CreateMode Persistent = CreateMode.Persistent;

    /// <inheritdoc cref="CreateMode.Ephemeral"/>
    public const CreateMode Ephemeral = CreateMode.Ephemeral;

    /// <inheritdoc cref="CreateMode.PersistentSequential"/>
    public const CreateMode PersistentSequential = CreateMode.PersistentSequential;

    /// <inheritdoc cref="CreateMode.EphemeralSequential"/>
    public const CreateMode EphemeralSequential = CreateMode.EphemeralSequential;

    /// <inheritdoc cref="CreateMode.Container"/>
    public const CreateMode Container = CreateMode.Container;

    /// <inheritdoc cref="CreateMode.PersistentTtl"/>
    public const CreateMode PersistentTtl = CreateMode.PersistentTtl;

    /// <inheritdoc cref="CreateMode.PersistentSequentialTtl"/>
    public const CreateMode PersistentSequentialTtl = CreateMode.PersistentSequentialTtl;
}
