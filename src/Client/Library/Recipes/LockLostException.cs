using GrainKeeper.Common;

namespace GrainKeeper.Client.Recipes;

/// <summary>A place in a queue, or a <see cref="Holding"/>, was lost.</summary>
public sealed class LockLostException : Exception, IFailure
{
    /// <summary>Creates the exception.</summary>
    /// <param name="message">The reason.</param>
    public LockLostException(string message)
        : base(message)
    {
    }

    internal LockLostException(string message, Exception? cause)
        : base(message, cause)
    {
    }

    bool IFailure.IsNotApplied => true;

    bool IFailure.IsTransient => true;
}
