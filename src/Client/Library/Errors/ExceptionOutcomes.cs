using System.Data.Common;
using GrainKeeper.Client.Bulk;
using GrainKeeper.Client.Recipes;

namespace GrainKeeper.Client.Errors;

/// <summary>
/// Gives every exception the two properties of <see cref="GrainKeeperException"/> that decide about a retry.
/// </summary>
public static class ExceptionOutcomes
{
    // A common base class would change which catch blocks of existing programs run.
    extension(Exception error)
    {
        /// <summary>Whether the failed call certainly had no effect. False for other libraries' exceptions.</summary>
        public bool IsNotApplied => error is GrainKeeperException { IsNotApplied: true } or LockLostException;

        /// <summary>
        /// Whether the cause can pass, so that a later attempt may succeed. False for other libraries' exceptions,
        /// except a transient <see cref="DbException"/>.
        /// </summary>
        public bool IsTransient => (error is BulkLoadException ? error.InnerException : error)
            is GrainKeeperException { IsTransient: true } or LockLostException or DbException { IsTransient: true };
    }
}
