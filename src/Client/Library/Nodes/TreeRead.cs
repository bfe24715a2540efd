namespace GrainKeeper.Client;

/// <summary>One of several reads that are answered together.</summary>
public abstract record TreeRead
{
    private TreeRead()
    {
    }

    /// <summary>Reads a node's data and stat.</summary>
    /// <param name="Path">Its path.</param>
    public sealed record Data(string Path) : TreeRead;

    /// <summary>Reads the names of a node's children.</summary>
    /// <param name="Path">Its path.</param>
    public sealed record Children(string Path) : TreeRead;
}
